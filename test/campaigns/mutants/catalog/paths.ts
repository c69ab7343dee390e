import type { Mutant } from "../mutant.ts";

const inMemory = (title: string) => ({
  test: "test/sim/invariants/volume-paths.test.ts",
  title,
});

export const PATH_MUTANTS: readonly Mutant[] = [
  {
    name: "paths/standby-takes-lock",
    invariant: "B16: A standby refuses requests.",
    file: "block/volume/attachment.ts",
    find: "if (this.#isStandby)",
    replace: "if (this.#isStandby && this.isReadOnly)",
    killedBy: inMemory("a standby refuses requests"),
  },
  {
    name: "paths/predecessor-stays-attached",
    invariant: "B16: An activation ends the attachment of the previous path.",
    file: "block/volume/attachment.ts",
    find: ".filter(({ id }) => id !== active)",
    replace: "",
    killedBy: inMemory("cannot take the lock back"),
  },
  {
    name: "paths/ended-attachment-requests-lock",
    invariant: "B16: An attachment that has ended does not request the lock.",
    file: "block/volume/lock.ts",
    find: "if (!this.#isAttached(volume))",
    replace: 'if (hasAttachment(volume, ""))',
    killedBy: inMemory("cannot take the lock back"),
  },
  {
    name: "paths/two-successors",
    invariant: "B16: A standby replaces only the path whose server it found to be silent.",
    file: "block/volume/attachment.ts",
    find: "active !== predecessor?.attachment",
    replace: 'predecessor?.attachment === ""',
    killedBy: inMemory("only one of two standbys"),
  },
  {
    name: "paths/client-reused-after-timeout",
    invariant: "B2: A shared client with an unknown outcome gets no further locks.",
    file: "block/volume/lock-clients.ts",
    find: "usable.delete(shared);\n      throw error;",
    replace: "throw error;",
    killedBy: inMemory("volumes share lock clients"),
  },
  {
    name: "paths/revoked-without-lock",
    invariant: "B17: Access is reduced while holding the lock.",
    file: "block/volume/volumes.ts",
    find: "const changed = await this.changeLocked({ name, signal }, change);",
    replace: "const changed = await this.catalog.update({ name }, change);",
    killedBy: inMemory("waits for the writes in flight"),
  },
  {
    name: "paths/revoked-device-reused",
    invariant: "B17: A new grant gets a new device.",
    file: "block/initiator/initiator.ts",
    find: "session.secret !== secret",
    replace: "session.secret === secret.repeat(2)",
    killedBy: {
      test: "test/block/initiator/initiator.test.ts",
      title: "a new grant never reuses",
    },
  },
];
