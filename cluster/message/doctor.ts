/** The agent messages of `kelp doctor`. Agents only measure; admin/doctor evaluates the results. */
import {
  bool,
  bytes,
  checked,
  f64,
  list,
  optional,
  record,
  str,
  type TypeOf,
  u16,
  u32,
} from "../wire/codec.ts";
import { messageBody } from "../wire/registry.ts";

/** Maximum ports, disks, certificates or files of one host. */
export const MAX_HOST_ITEMS = 1_024;
export const MAX_PORT_PROBES = 8_192;
/** Maximum total size of one host's files, which must fit in a message. */
export const MAX_HOST_FILE_BYTES = 3 << 20;
/** With a limit of zero bytes, `readHostFiles` returns each unpublished alert under this name. */
export const FAILED_JOB_FILE = "failed-job";

const perHost = { max: MAX_HOST_ITEMS };
/** Names appear in suggested commands and in archive paths, and an agent may be compromised. */
const name = checked(str, (text) => (/^[a-z][a-z0-9.-]{0,99}$/.test(text) ? text : undefined));

/** With neither a latency nor an error, the syncs did not finish in time. */
const syncSample = record({ name, path: str, medianMs: optional(f64), error: optional(str) });
export type SyncSample = TypeOf<typeof syncSample>;

const credentialSample = record({ name, error: optional(str), expiresMs: optional(f64) });
export type CredentialSample = TypeOf<typeof credentialSample>;

const hostReport = record({
  /** The versions of Kelp, Node and the kernel. */
  software: str,
  isJoined: bool,
  /** Undefined if the NTP status is unknown. */
  isClockSynchronized: optional(bool),
  availableMemoryBytes: optional(f64),
  /** Free space in the host's directory. */
  freeBytes: f64,
  /** The agent's limit. Daemons get the same one from the supervisor or from their systemd units. */
  maxOpenFiles: optional(f64),
  /** Ports on the agent's own IP address. A report cannot name another address (invariant N15). */
  listeners: list(record({ name, port: u16, mayBeClosed: bool }), perHost),
  syncs: list(syncSample, perHost),
  credentials: list(credentialSample, perHost),
});
export type HostReport = TypeOf<typeof hostReport>;

/** `data` is the end of the file, or else the error from reading it. */
const hostFile = record({ name, data: bytes });
export type HostFile = TypeOf<typeof hostFile>;

export const DOCTOR_MESSAGES = {
  queryClock: { id: 0x06d0, body: messageBody({}) },
  inspectHost: { id: 0x06d1, body: messageBody({}) },
  probePorts: { id: 0x06d2, body: messageBody({ addresses: list(str, { max: MAX_PORT_PROBES }) }) },
  readHostFiles: { id: 0x06d3, body: messageBody({ maxBytes: u32 }) },

  hostClock: { id: 0x06d8, body: messageBody({ wallMs: f64 }) },
  hostReport: { id: 0x06d9, body: messageBody({ report: hostReport }) },
  /** For each address: "open", an error code, or undefined if there was no time to try it. */
  portOutcomes: {
    id: 0x06da,
    body: messageBody({ outcomes: list(optional(str), { max: MAX_PORT_PROBES }) }),
  },
  hostFiles: { id: 0x06db, body: messageBody({ files: list(hostFile, perHost) }) },
} as const;
