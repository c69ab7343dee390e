/**
 * Process log: JSON lines written with pino, by default to stderr (stdout is for command output).
 *
 * - Writes are synchronous, so the last lines before a crash are not lost. In exchange, a blocked
 *   reader blocks the process.
 * - log-fields.ts does the redaction, because pino can only redact a fixed list of paths.
 */
import { type DestinationStream, type Logger, pino } from "pino";
import { LOG_LEVELS, type Log, type LogFields, type LogLevel } from "../base/log.ts";
import { type SanitizedFields, sanitizeFields, truncateText } from "./log-fields.ts";

/** Maximum bytes buffered while log writes fail. Further lines are dropped. */
const MAX_BUFFERED_BYTES = 1 << 20;

const STANDARD_ERROR = 2;

/** Keys that pino adds to each line. A field with one of these names gets an underscore suffix. */
const RESERVED_KEYS = new Set(["level", "time", "pid", "hostname", "name", "msg"]);

export interface LogOptions {
  /** Peer name of the process, such as "osd.3". */
  readonly name: string;
  readonly level: LogLevel;
  readonly destination?: LogDestination;
}

export interface LogDestination {
  /** `line` includes the trailing newline. */
  write(line: string): void;
  flushSync?(): void;
}

export interface ProcessLog extends Log {
  /** Writes buffered lines before exit. Never throws. */
  flush(): void;
}

export function createLog(options: LogOptions): ProcessLog {
  const destination = options.destination ?? standardError();
  const root: Root = {
    logger: pino(
      {
        name: options.name,
        level: "debug",
        timestamp: pino.stdTimeFunctions.isoTime,
        formatters: { level: (label) => ({ level: label }) },
      },
      destination,
    ),
    destination,
    rank: LOG_LEVELS.indexOf(options.level),
  };
  return new PinoLog(root, {});
}

/** State shared by a logger and its children. */
interface Root {
  readonly logger: Logger;
  readonly destination: LogDestination;
  /** Index of the level in LOG_LEVELS. */
  readonly rank: number;
}

class PinoLog implements ProcessLog {
  readonly #root: Root;
  readonly #fields: SanitizedFields;

  constructor(root: Root, fields: SanitizedFields) {
    this.#root = root;
    this.#fields = fields;
  }

  error(message: string, fields?: LogFields): void {
    this.#write("error", message, fields);
  }

  warn(message: string, fields?: LogFields): void {
    this.#write("warn", message, fields);
  }

  info(message: string, fields?: LogFields): void {
    this.#write("info", message, fields);
  }

  debug(message: string, fields?: LogFields): void {
    this.#write("debug", message, fields);
  }

  child(fields: LogFields): Log {
    return new PinoLog(this.#root, this.#mergeFields(fields));
  }

  flush(): void {
    try {
      this.#root.destination.flushSync?.();
    } catch {
      // There is nowhere to report a failure to write the log.
    }
  }

  #write(level: LogLevel, message: string, fields: LogFields | undefined): void {
    if (LOG_LEVELS.indexOf(level) > this.#root.rank) return;
    const sanitized = fields === undefined ? this.#fields : this.#mergeFields(fields);
    this.#root.logger[level](sanitized, truncateText(message));
  }

  #mergeFields(fields: LogFields): SanitizedFields {
    const added = Object.entries(sanitizeFields(fields)).map(([name, value]) => {
      return [RESERVED_KEYS.has(name) ? `${name}_` : name, value];
    });
    return Object.fromEntries([...Object.entries(this.#fields), ...added]);
  }
}

function standardError(): LogDestination & DestinationStream {
  const stream = pino.destination({
    dest: STANDARD_ERROR,
    sync: true,
    maxLength: MAX_BUFFERED_BYTES,
  });
  // A full log disk must not crash the process. Lines are buffered or dropped.
  stream.on("error", () => {});
  return stream;
}
