import type { Mutant } from "../mutant.ts";

const ACCESS = "test/block/nbd/access.test.ts";
const TRANSMISSION = "test/block/nbd/transmission.test.ts";
const RECONNECT = "test/block/nbd/reconnect.test.ts";
const UNAVAILABLE = "test/block/nbd/unavailable-pg.test.ts";
const EXPORTS = "block/nbd/exports.ts";
const NEGOTIATION = "block/nbd/negotiation.ts";

export const NBD_MUTANTS: readonly Mutant[] = [
  {
    name: "nbd/overtakes-parked-write",
    invariant: "B1: a new connection's requests follow the parked writes that they overlap.",
    file: "block/nbd/transmission.ts",
    find: "this.#olderWrites.add(write)",
    replace: "this.#olderWrites.delete(write)",
    killedBy: { test: UNAVAILABLE, title: "only where it overlaps" },
  },
  {
    name: "nbd/parked-write-after-other-server",
    invariant: "B1: a parked write is dropped once another server may have written.",
    file: "block/nbd/transmission.ts",
    find: "writable.length > 1",
    replace: "writable.length > 2",
    killedBy: { test: UNAVAILABLE, title: "of another server" },
  },
  {
    name: "nbd/plaintext-beyond-loopback",
    invariant: "B6: a server without TLS listens only on loopback.",
    file: "block/nbd/server.ts",
    find: "checkListenAddress(address, this.#options.tls !== undefined);",
    replace: "",
    killedBy: { test: ACCESS, title: "beyond loopback" },
  },
  {
    name: "nbd/tls-optional",
    invariant: "B6: a server with TLS accepts no option before STARTTLS.",
    file: NEGOTIATION,
    find: "option !== OPTION.startTls && this.#tls",
    replace: "option === OPTION.list && this.#tls",
    killedBy: { test: ACCESS, title: "before STARTTLS" },
  },
  {
    name: "nbd/plaintext-injection",
    invariant: "B6: bytes from before the TLS handshake are never taken as authenticated.",
    file: "cluster/net/channel.ts",
    find: "if (this.#unread.byteLength > 0) {",
    replace: "if (this.#unread.byteLength < 0) {",
    killedBy: { test: ACCESS, title: "pipelined behind STARTTLS" },
  },
  {
    name: "nbd/any-role",
    invariant: "B6: a daemon's certificate does not match a grant for its name.",
    file: NEGOTIATION,
    find: 'role === "client" &&',
    replace: 'role !== "monitor" &&',
    killedBy: { test: ACCESS, title: "only client certificates" },
  },
  {
    name: "nbd/grant-unchecked",
    invariant: "B6: a client opens only the volumes that it was granted.",
    file: EXPORTS,
    find: "if (access === undefined) throw unknownExport(spec);",
    replace: "",
    killedBy: { test: ACCESS, title: "without a grant" },
  },
  {
    name: "nbd/list-unfiltered",
    invariant: "B6: a client lists only the volumes that it was granted.",
    file: EXPORTS,
    find: "accessOf(volume, client) === undefined || isRemoving",
    replace: "accessOf(volume, client && undefined) === undefined || isRemoving",
    killedBy: { test: ACCESS, title: "without a grant" },
  },
  {
    name: "nbd/reader-trims",
    invariant: "B6: a read grant allows no command that changes data.",
    file: "block/nbd/commands.ts",
    find: "(isWrite || command === COMMAND.trim)",
    replace: "isWrite",
    killedBy: { test: ACCESS, title: "a read grant" },
  },
  {
    name: "nbd/downgrade-ignored",
    invariant: "B6: a connection does not keep more access than its current grant.",
    file: EXPORTS,
    find: ' || (access === "read" && !info.isReadOnly)',
    replace: "",
    killedBy: { test: ACCESS, title: "changing a write grant" },
  },
  {
    name: "nbd/revocation-ignored",
    invariant: "B6: revoking a certificate closes its connections.",
    file: NEGOTIATION,
    find: "if (this.#channel.signal.aborted) unwatch();",
    replace: "if (!this.#channel.signal.aborted) unwatch();",
    killedBy: { test: ACCESS, title: "revoking a certificate" },
  },
  {
    name: "nbd/closed-connection-writes",
    invariant: "A request that has not started when its connection closes is never executed.",
    file: "block/nbd/transmission.ts",
    find: "{ signal: channel.signal }",
    replace: "{}",
    killedBy: { test: TRANSMISSION, title: "when the client vanishes" },
  },
  {
    name: "nbd/paused-write-overtaken",
    invariant: "B1: a new connection waits for the unread writes of an abandoned one.",
    file: "block/nbd/transmission.ts",
    find: "this.#pausedSinceMs = task.startedAtMs;",
    replace: "",
    killedBy: { test: RECONNECT, title: "paused ahead of a FIN" },
  },
  {
    name: "nbd/running-write-overtaken",
    invariant: "B1: a new connection waits for the running writes of an abandoned one.",
    file: "block/nbd/barrier.ts",
    find: " && state.oldestRunning > this.#lastRequest",
    replace: "",
    killedBy: { test: RECONNECT, title: "write in flight" },
  },
];
