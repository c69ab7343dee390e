/**
 * Process log: JSON lines written with pino, by default to stderr (stdout is for command output).
 *
 * - Writes are synchronous, so the last lines before a crash are not lost.
 * - Each kind of line has its own byte budget (invariant R15). A kind is a call site with its level
 *   and field names, none of which a client can choose. Audit records, which have an `author`
 *   field, have a budget for each ordinary user. Those of administrators are exempt, and so is a
 *   process that runs at level debug.
 * - log-fields.ts does the redaction, because pino can only redact a fixed list of paths.
 */
import { type Logger, pino } from "pino";
import { principalOf, USER_AUTHOR_PREFIX } from "../base/author.ts";
import type { Clock } from "../base/clock.ts";
import { LOG_LEVELS, type Log, type LogFields, type LogLevel } from "../base/log.ts";
import { type SanitizedFields, sanitizeFields, truncateText } from "./log-fields.ts";
import { realClock } from "./real-clock.ts";
import { StderrDestination } from "./standard-error.ts";

/** Each kind of line may use MAX_BURST_BYTES at once, and then one byte every MS_PER_BYTE. */
const MAX_BURST_BYTES = 256 << 10;
const MS_PER_BYTE = 16;
/** Approximate size of the keys that pino adds. */
const LINE_OVERHEAD_BYTES = 100;
const MAX_BUDGETS = 10_000;

/** Keys that pino adds to each line. A field with one of these names gets an underscore suffix. */
const RESERVED_KEYS = new Set(["level", "time", "pid", "hostname", "name", "msg"]);

export interface LogOptions {
  /** Peer name of the process, such as "osd.3". */
  readonly name: string;
  readonly level: LogLevel;
  readonly destination?: LogDestination;
  readonly clock?: Pick<Clock, "nowMs">;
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
  const destination = options.destination ?? new StderrDestination();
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
    clock: options.clock ?? realClock,
    budgets: new Map(),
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
  readonly clock: Pick<Clock, "nowMs">;
  /** For each kind of line, when its budget is full again, and the lines omitted since the last. */
  readonly budgets: Map<string, { fullAtMs: number; suppressed: number }>;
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

  #write(level: LogLevel, message: string, fields: LogFields = {}): void {
    if (LOG_LEVELS.indexOf(level) > this.#root.rank) return;
    const { logger, rank, clock, budgets } = this.#root;
    const text = truncateText(message);
    const { author = "" } = fields;
    const principal = principalOf(String(author));
    if (LOG_LEVELS[rank] === "debug" || (principal && !principal.startsWith(USER_AUTHOR_PREFIX))) {
      logger[level](this.#mergeFields(fields), text);
      return;
    }
    if (budgets.size > MAX_BUDGETS) budgets.clear();
    const kind = principal || `${level} ${Object.keys(fields)} ${findCallSite(this[level])}`;
    const nowMs = clock.nowMs();
    const { fullAtMs = nowMs, suppressed = 0 } = budgets.get(kind) ?? {};
    if (fullAtMs - nowMs > MAX_BURST_BYTES * MS_PER_BYTE) {
      budgets.set(kind, { fullAtMs, suppressed: suppressed + 1 });
      return;
    }
    const sanitized = this.#mergeFields(suppressed > 0 ? { suppressed, ...fields } : fields);
    const size = LINE_OVERHEAD_BYTES + Buffer.byteLength(JSON.stringify([text, sanitized]));
    budgets.set(kind, { fullAtMs: Math.max(fullAtMs, nowMs) + size * MS_PER_BYTE, suppressed: 0 });
    logger[level](sanitized, text);
  }

  #mergeFields(fields: LogFields): SanitizedFields {
    const added = Object.entries(sanitizeFields(fields)).map(([name, value]) => {
      return [RESERVED_KEYS.has(name) ? `${name}_` : name, value];
    });
    return Object.fromEntries([...Object.entries(this.#fields), ...added]);
  }
}

/** Returns the stack frame that called `method`. */
function findCallSite(method: Log["info"]): string {
  const { stackTraceLimit } = Error;
  const trace = { stack: "" };
  Error.stackTraceLimit = 1;
  Error.captureStackTrace(trace, method);
  Error.stackTraceLimit = stackTraceLimit;
  return trace.stack;
}
