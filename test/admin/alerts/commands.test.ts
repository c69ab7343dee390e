/** `kelp alert` against real receivers (invariant A13). */
import { writeFileSync } from "node:fs";
import * as fc from "fast-check";
import { beforeEach, expect, test } from "vitest";
import {
  describeTarget,
  MAX_DESTINATIONS,
  parseDestination,
} from "../../../admin/alerts/destination.ts";
import {
  readDestinations,
  updateDestinations,
  withDestination,
} from "../../../admin/alerts/destination-store.ts";
import type { Session } from "../../../admin/core/context.ts";
import { SECRET_REGISTRY } from "../../../admin/security/secret-registry.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { ALERT_DESTINATIONS_PATH } from "../../../cluster/coordination/paths.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";
import { rotationStages } from "../../cluster/auth/credential-fixture.ts";
import { PASSWORD, startHttp, startSmtp } from "./receivers.ts";

const TOKEN = "t0ken";
const kelp = KelpCluster.use(beforeEach, { osds: 1 });
const create = (...args: string[]) => kelp.json("alert", "create", "a", ...args);
const parse = (url: string, id = "a") => parseDestination({ id, name: id, url });

function trust({ ca }: { ca: string }): string[] {
  writeFileSync(`${kelp.keyFile}.pem`, ca);
  return ["--ca-file", `${kelp.keyFile}.pem`];
}

async function expectRefusal(...args: string[]): Promise<void> {
  const before = await readDestinations(kelp);
  const { exitCode, out, err } = await kelp.run("alert", "create", "a", ...args);
  expect(exitCode, args.join(" ")).not.toBe(0);
  for (const secret of [TOKEN, PASSWORD]) expect(out + err).not.toContain(secret);
  expect(await readDestinations(kelp)).toEqual(before);
}

test.each([false, true])("sends mail with a password (implicit TLS: %s)", async (secure) => {
  const smtp = await startSmtp({ secure });
  await expectRefusal(smtp.url, "--password", TOKEN, ...trust(smtp));
  await create(smtp.url, "--password", PASSWORD, ...trust(smtp));
  expect(smtp.logins).toEqual([{ isSecure: true }, { isSecure: true }]);
  expect(smtp.mails).toEqual([expect.stringContaining("To: bob+kelp@example.com")]);
});

test("never sends a password without verified TLS", async () => {
  for (const hasTls of [false, true]) {
    const [smtp, http] = [await startSmtp({ hasTls }), await startHttp({ hasTls })];
    for (const { url } of [smtp, http]) await expectRefusal(url, "--password", PASSWORD);
    expect([smtp.logins, http.requests]).toEqual([[], []]);
    await create(`smtp://${smtp.host}?to=root@localhost`);
    await kelp.out("alert", "rm", "a");
  }
});

test("formats the request for each kind", async () => {
  const http = await startHttp({ hasTls: true });
  const send = async (name: string, url: string) => {
    await kelp.out("alert", "create", name, url, "--password", PASSWORD, ...trust(http));
    return http.requests.at(-1);
  };
  const keysOf = async (name: string, url: string) =>
    Object.keys(JSON.parse(`${(await send(name, url))?.body}`));
  expect(await keysOf("a", `slack+${http.url}`)).toEqual(["text"]);
  expect(await keysOf("b", `heartbeat+${http.url}`)).toEqual(["host"]);
  expect(await keysOf("c", http.url)).toEqual(["title", "text", "incidents", "host"]);
  expect(await send("d", `ntfy+${http.url}/topic`)).toMatchObject({
    path: "/topic",
    headers: { "content-type": "text/plain", authorization: `Bearer ${PASSWORD}` },
  });
  const basic = await send("e", http.url.replace("//", "//ann@"));
  expect(basic?.headers.authorization).toBe(`Basic ${btoa(`ann:${PASSWORD}`)}`);
  expect(parse("https://hooks.slack.com/services/a").kind).toBe("slack");
});

test("tells the old destination of a change, removes a dead one, and shows no token", async () => {
  const http = await startHttp();
  await create(`${http.url}/old`);
  await expectRefusal(`${http.url}/taken`);
  await create(`${http.url}/${TOKEN}`, "--replace");
  http.status = 404;
  await expectRefusal(`${http.url}/${TOKEN}2`, "--replace");
  const shown = [
    Buffer.from((await kelp.client.getData(ALERT_DESTINATIONS_PATH)).data).toString(),
    await kelp.out("alert", "ls"),
    (await kelp.run("alert", "test", "a")).err,
    await kelp.out("alert", "rm", "a"),
    await kelp.out("log"),
  ];
  expect(shown).not.toContain("");
  expect(shown.join()).not.toContain(TOKEN);
  const paths = http.requests.map(({ path }) => path.slice(1));
  expect(paths).toEqual(["old", TOKEN, "old", `${TOKEN}2`, TOKEN, TOKEN]);
  expect(await kelp.json("alert", "ls")).toEqual([]);
});

test("reports a damaged list until --replace discards it", async () => {
  const { url } = await startHttp();
  await kelp.client.create(ALERT_DESTINATIONS_PATH, utf8("damaged"));
  await expect(kelp.out("alert", "ls")).rejects.toThrow("--replace");
  await expect(create(url)).rejects.toThrow("--replace");
  await create(url, "--replace");
  expect(await kelp.json("alert", "ls")).toMatchObject([{ name: "a" }]);
});

test("destinations survive a rotation of the cluster key", async () => {
  const { before, switched, retire } = rotationStages();
  const { client } = kelp;
  const reseal = SECRET_REGISTRY.alertDestinations;
  await updateDestinations({ client, keyring: before, machine: REAL_MACHINE }, () => [
    parse("https://example.com"),
  ]);
  if (typeof reseal === "function")
    await reseal({ client, keyring: switched, machine: REAL_MACHINE } as Session);
  expect(await readDestinations({ client, keyring: retire })).toHaveLength(1);
});

test("refuses a destination beyond the limit", () => {
  const all = Array.from({ length: MAX_DESTINATIONS }, (_, id) => parse("https://a", `${id}`));
  expect(withDestination(all.slice(1), parse("https://a"))).toHaveLength(MAX_DESTINATIONS);
  expect(() => withDestination(all, parse("https://a"))).toThrow(OperationError);
});

test("any URL is either usable or refused without being quoted", async () => {
  const schemes = fc.constantFrom("", "smtp://", "https://", "ntfy+http://", "slack+smtp://");
  const parts = fc.constantFrom(..."a@:/?&%#[\n", "[::1]", ":99999", "?to=a@b", `a/${TOKEN}`);
  const check = (scheme: string, rest: string[]) => {
    let shown: string;
    try {
      shown = describeTarget(parse(scheme + rest.join("")));
    } catch (error) {
      if (!(error instanceof OperationError)) throw error;
      shown = error.message;
    }
    return !shown.includes(TOKEN);
  };
  await fc.assert(fc.property(schemes, fc.array(parts, { maxLength: 5 }), check), {
    numRuns: 2_000,
    seed: 1,
  });
});
