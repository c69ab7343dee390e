import { inspect } from "node:util";
import { expect, test } from "vitest";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { loginOf } from "../../../cluster/coordination/identity.ts";
import { digestId } from "../../../cluster/zookeeper/protocol/acl.ts";
import { KEYRING, MapFixture } from "./map-fixture.ts";

test("the derivation is stable, because existing ACLs depend on it", () => {
  // HKDF-SHA-256 of the all-zero key, computed independently.
  const password = "8a86b3b000ccef986ba09d631781534fb0a8278af65dfa26f6ab2f122dd01b1d";
  expect(loginOf(new Keyring(new Uint8Array(32)), "owner")).toBe(`kelp:${password}`);
});

test("a keyring shows no key in inspect or JSON output", () => {
  expect(inspect(KEYRING, { depth: 5 })).not.toContain("Uint8Array");
  expect(JSON.stringify(KEYRING)).not.toMatch(/\d/);
});

test("a session authenticates before any request, on every connection", async () => {
  const fixture = await MapFixture.start();
  const requests: string[] = [];
  fixture.server.losesRequest = ({ op }) => {
    if (op !== "ping") requests.push(op);
    return false;
  };
  const client = fixture.connect();
  await fixture.until(client.exists("/kelp"));
  fixture.server.dropConnections();
  await fixture.untilTrue(() => client.status === "disconnected");
  await fixture.until(client.exists("/kelp"));
  const { sessionId } = client;
  fixture.server.expire(sessionId);
  await fixture.untilTrue(() => client.status === "connected" && client.sessionId !== sessionId);
  await fixture.until(client.exists("/kelp"));
  expect(requests).toEqual(["auth", "exists", "auth", "exists", "auth", "exists"]);
});

test("a session creates unknown znodes for the owner only", async () => {
  const fixture = await MapFixture.start();
  const client = fixture.connect();
  await fixture.until(client.create("/kelp/x"));
  await fixture.until(client.transaction().create("/kelp/y").commit());
  const acl = [{ perms: 31, id: { scheme: "digest", id: digestId(loginOf(KEYRING, "owner")) } }];
  expect(fixture.server.nodes.get("/kelp/x")?.acl).toEqual(acl);
  expect(fixture.server.nodes.get("/kelp/y")?.acl).toEqual(acl);
});
