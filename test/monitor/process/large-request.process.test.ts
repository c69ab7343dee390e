/**
 * Requests of the maximum configurable size must replicate, survive a full restart and reach a
 * wiped member.
 */

import { rm } from "node:fs/promises";
import { expect, onTestFinished, test } from "vitest";
import { isClusterError } from "../../../cluster/base/error.ts";
import { MAX_REQUEST_BYTES } from "../../../monitor/message/limits.ts";
import { Ensemble, type Member } from "../../harness/cluster/ensemble.ts";
import { expectStartFailure } from "./start-failure.ts";

const PATHS = ["/a", "/b", "/c", "/d"];
/** The client's limit includes the length prefix. */
const CLIENT = { maxRequestSize: MAX_REQUEST_BYTES + 4 };
/** Size of a setData request without its data: header, path, data length and version. */
const SET_DATA_OVERHEAD = 8 + (4 + 2) + 4 + 4;

function dataOf(index: number): Uint8Array {
  return new Uint8Array(MAX_REQUEST_BYTES - SET_DATA_OVERHEAD).fill(index + 1);
}

/**
 * Retries: on a busy machine, requests this large can trigger an election and drop the connection.
 */
async function withRetries<T>(request: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await request();
    } catch (error) {
      if (!isClusterError(error)) throw error;
    }
  }
}

async function expectAll(ensemble: Ensemble, member: Member): Promise<void> {
  const client = ensemble.client([member], CLIENT);
  await withRetries(() => client.sync());
  for (const [index, path] of PATHS.entries()) {
    const { data } = await withRetries(() => client.getData(path));
    expect(Buffer.compare(data, dataOf(index)), `${path} at mon.${member.id}`).toBe(0);
  }
  await client.close();
}

test("maximum-size requests are forwarded, survive a restart of all members, and reach a wiped member", async () => {
  const settings = { "jute.maxbuffer": MAX_REQUEST_BYTES };
  const ensemble = await Ensemble.start({ size: 3, settings });
  onTestFinished(() => ensemble.close());
  const { followers } = await ensemble.roles();
  const [, wiped] = followers;
  const client = ensemble.client([followers[0]], CLIENT);
  for (const path of PATHS) await client.create(path);
  const set = (path: string, index: number) =>
    withRetries(() => client.setData(path, dataOf(index)));
  await Promise.all(PATHS.map(set));
  const larger = new Uint8Array(MAX_REQUEST_BYTES - SET_DATA_OVERHEAD + 1);
  await expect(client.setData("/a", larger)).rejects.toThrow("bytes");

  await Promise.all(ensemble.members.map((member) => member.kill("SIGKILL")));
  await ensemble.start();
  for (const member of ensemble.members) await expectAll(ensemble, member);

  await wiped.kill("SIGKILL");
  await rm(wiped.storeDir, { recursive: true });
  await ensemble.start();
  await expectAll(ensemble, wiped);
});

test("a larger jute.maxbuffer is rejected", async () => {
  const ensemble = await Ensemble.create({
    size: 1,
    settings: { "jute.maxbuffer": MAX_REQUEST_BYTES + 1 },
  });
  onTestFinished(() => ensemble.close());
  const member = ensemble.member(1);
  const stderr = await expectStartFailure(member);
  expect(stderr).toMatch(
    new RegExp(`jute.maxbuffer.*"${MAX_REQUEST_BYTES + 1}".* ${MAX_REQUEST_BYTES}\\b`),
  );
});
