/** Sends arbitrary requests to the root helper (invariant N11). */
import { mkdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { Readable } from "node:stream";
import * as fc from "fast-check";
import { expect, onTestFinished, test, vi } from "vitest";
import { runDiskHelper } from "../../../agent/disks/helper.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

const send = (chunks: Iterable<Uint8Array | string>) =>
  runDiskHelper(Readable.from(chunks, { objectMode: false }), "nobody");

test("no request changes a directory's owner, or passes smartctl anything but a drive", async () => {
  const root = temporaryDirectory();
  mkdirSync(`${root}/empty`);
  symlinkSync("empty", `${root}/link`);
  writeFileSync(`${root}/smartctl`, `#!/bin/sh\necho "$@" >> ${root}/calls`, { mode: 0o755 });
  vi.stubEnv("PATH", `${root}:/usr/bin`);
  onTestFinished(() => void vi.unstubAllEnvs());
  const affix = fc.constantFrom("", "", "", "/", "/.", "/mnt/..", "\n", "\0", " -t long", "--set=");
  const around = (...names: string[]) =>
    fc.tuple(affix, fc.constantFrom(...names), affix).map((parts) => parts.join(""));
  const claim = around(`${root}/empty`, `${root}/link`, `${root}/smartctl`).filter(
    (path) => !path.endsWith(".."),
  );
  const smart = around("/dev/sdzz", "/dev/sdzz1", "/dev/shm/sdzz", "/dev/watchdog");
  const objects = fc.oneof(
    fc.record({ claim: fc.oneof(claim, fc.array(claim)) }),
    fc.record({ smart: fc.oneof(smart, fc.array(smart), fc.jsonValue()) }),
  );
  const texts = objects.map((request) => JSON.stringify(request));
  const property = fc.property(fc.oneof(texts, fc.json(), fc.uint8Array()), async (request) => {
    await send([request.slice(0, 5), request.slice(5)]);
    expect(statSync(`${root}/empty`).uid).toBe(process.getuid?.());
  });
  await fc.assert(property, { numRuns: 600, examples: [['{"smart": "/dev/sdzz"}']] });
  const calls = readFileSync(`${root}/calls`, "utf8").trim().split("\n");
  expect([...new Set(calls)]).toEqual(["--json --health --attributes /dev/sdzz"]);
});

test("an oversized request is dropped", async () => {
  const request = JSON.stringify({ claim: temporaryDirectory() });
  expect(await send([request])).not.toBe("");
  expect(await send([request, " ".repeat(10_000)])).toBe("");
});
