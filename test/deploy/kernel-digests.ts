/** Prints a digest of each WebAssembly kernel's results, for comparison between architectures. */
import { createCipheriv, hash } from "node:crypto";
import { assertDefined } from "../../cluster/base/assert.ts";
import { computeFragments } from "../../cluster/erasure/reed-solomon.ts";
import { REED_SOLOMON_BINARY } from "../../cluster/erasure/reed-solomon-binary.ts";
import { CRC32C, Crc } from "../../cluster/wire/crc.ts";
import { compile } from "../../crush/mapper/compiled.ts";
import { simdMapper } from "../../crush/simd/simd.ts";
import { randomCluster } from "../crush/random-cluster.ts";

declare const WebAssembly: { validate(bytes: Uint8Array): boolean };

const FRAGMENT_BYTES = 100_003;
const cipher = createCipheriv("aes-128-ctr", Buffer.alloc(16), Buffer.alloc(16));
const data = [0, 1, 2, 3].map(() => cipher.update(Buffer.alloc(FRAGMENT_BYTES)));
const digest = (parts: Uint8Array[]) => hash("sha256", Buffer.concat(parts));

const mappings = Array.from({ length: 20 }, (_, seed) => randomCluster(seed)).flatMap((cluster) =>
  [...cluster.map.rules.keys()].map((ruleId) => {
    const compiled = compile(cluster.map, cluster.chooseArgs);
    const mapper = simdMapper({ ...cluster, ruleId, maxResults: 6 }, compiled);
    return new Uint8Array(assertDefined(mapper, "the SIMD mapper").mapRange(0, 500).buffer);
  }),
);
const crcs = [CRC32C, new Crc(64, 0x9a6c9329ac4bc9b5n)];
const results = {
  arch: process.arch,
  hasSimd: WebAssembly.validate(Buffer.from(REED_SOLOMON_BINARY, "base64")),
  crc: crcs.map((crc) => String(crc.compute(Buffer.concat(data)))),
  erasure: digest(computeFragments({ k: 4, m: 2 }, new Map(data.entries()), [4, 5])),
  crush: digest(mappings),
};
process.stdout.write(JSON.stringify(results));
