import type { Mutant } from "../mutant.ts";

const KEY_TESTS = "test/gateway/store/key-store.test.ts";
const DATA_TESTS = "test/gateway/service/encryption.test.ts";
const S3_TESTS = "test/gateway/s3/handlers/encryption.test.ts";

export const ENCRYPTION_MUTANTS: readonly Mutant[] = [
  {
    name: "encryption/key-written-without-compare",
    invariant: "G14: concurrent changes of a master key lose no version.",
    file: "gateway/store/key-store.ts",
    find: '{ type: "compareOmapValue", key, value: stored },',
    replace: "",
    killedBy: { test: KEY_TESTS, title: "agree on it" },
  },
  {
    name: "encryption/rotation-drops-versions",
    invariant: "G14: a version is kept while a data key may be wrapped by it.",
    file: "gateway/store/key-store.ts",
    find: "[...key.versions, this.#newVersion(name)]",
    replace: "[this.#newVersion(name)]",
    killedBy: { test: S3_TESTS, title: "survive a rotation" },
  },
  {
    name: "encryption/tag-not-verified",
    invariant: "G15: no unauthenticated byte is sent.",
    file: "cluster/auth/gcm.ts",
    find: "decipher.final();",
    replace: "",
    killedBy: { test: DATA_TESTS, title: "stops before a flipped bit" },
  },
  {
    name: "encryption/nonce-without-position",
    invariant: "G15: a block authenticates its position.",
    file: "gateway/service/data-key.ts",
    find: "nonce.writeUIntBE(index,",
    replace: "nonce.writeUIntBE(index * 0,",
    killedBy: { test: DATA_TESTS, title: "stops before a moved block" },
  },
  {
    name: "encryption/end-not-marked",
    invariant: "G15: a block authenticates the end of its part.",
    file: "gateway/service/data-key.ts",
    find: "Number(isLast)",
    replace: "Number(isLast) * 0",
    killedBy: { test: DATA_TESTS, title: "valid only in its own segment" },
  },
  {
    name: "encryption/attempts-share-a-key",
    invariant: "G15: each upload attempt of a part has its own key.",
    file: "gateway/service/data-key.ts",
    find: '"segment", [originalStripesId(stripes), part]',
    replace: '"segment", [typeof stripes, part]',
    killedBy: { test: DATA_TESTS, title: "valid only in its own segment" },
  },
  {
    name: "encryption/manifest-not-verified",
    invariant: "G15: the parts of an object cannot be removed or reordered.",
    file: "gateway/service/encryption.ts",
    find: 'dataKey.verify("manifest", data.segments, envelope.manifestTag);',
    replace: "void envelope;",
    killedBy: { test: DATA_TESTS, title: "rejects a manifest" },
  },
  {
    name: "encryption/data-key-not-bound",
    invariant: "G15: a data key cannot be moved to another object.",
    file: "gateway/service/encryption.ts",
    find: '"data key", toHex(binding.subarray(0, BINDING_SIZE))',
    replace: '"data key", toHex(binding.subarray(0, BINDING_SIZE)).length',
    killedBy: { test: DATA_TESTS, title: "taken from another object" },
  },
  {
    name: "encryption/default-not-checked-at-commit",
    invariant: "G15: no plaintext commits once a bucket has default encryption.",
    file: "gateway/service/object-service.ts",
    find: "undefined : this.#createCipher(current, target)",
    replace: "undefined : this.#createCipher(write.bucket, target)",
    killedBy: { test: S3_TESTS, title: "another gateway has already begun" },
  },
];
