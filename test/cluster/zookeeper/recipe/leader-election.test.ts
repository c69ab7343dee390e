import { describe, expect, test } from "vitest";
import { decodeUtf8, utf8 } from "../../../../cluster/base/bytes.ts";
import type { ZooKeeperClient } from "../../../../cluster/zookeeper/client/client.ts";
import {
  currentLeader,
  LeaderElection,
} from "../../../../cluster/zookeeper/recipe/leader-election.ts";
import { ADDRESSES, ClientFixture } from "../client/client-fixture.ts";

interface Candidate {
  readonly client: ZooKeeperClient;
  readonly election: LeaderElection;
  readonly roles: string[];
}

async function startCandidates(
  count: number,
  renews = true,
): Promise<[ClientFixture, Candidate[]]> {
  const fixture = new ClientFixture();
  await fixture.start(...ADDRESSES);
  const candidates: Candidate[] = [];
  for (let index = 0; index < count; index++) {
    candidates.push(addCandidate(fixture, `c${index}`, renews));
    await fixture.untilTrue(() => fixture.server.children("/e").length === index + 1);
  }
  await fixture.untilTrue(() => candidates[0]?.election.role === "leading");
  return [fixture, candidates];
}

function addCandidate(fixture: ClientFixture, id: string, renews: boolean): Candidate {
  const roles: string[] = [];
  const client = fixture.client({ renews });
  const election = new LeaderElection({
    client,
    path: "/e",
    id,
    address: utf8(`${id}:1`),
    onRole: (role) => roles.push(role),
  });
  return { client, election, roles };
}

const leaders = (candidates: readonly Candidate[]): number[] =>
  candidates.flatMap(({ election }, index) => (election.role === "leading" ? [index] : []));

describe("an election", () => {
  test("has one leader, which others can look up", async () => {
    const [fixture, candidates] = await startCandidates(3);
    await fixture.advanceClock(1000);
    expect(leaders(candidates)).toEqual([0]);
    const observer = fixture.client();
    const leader = await fixture.until(currentLeader(observer, "/e"));
    expect(decodeUtf8(leader?.address ?? utf8(""))).toBe("c0:1");
    expect(leader?.path).toBe(candidates[0]?.election.ownPath);
    expect(await fixture.until(currentLeader(observer, "/none"))).toBeUndefined();
  });

  test("passes to the next candidate when the leader stops, without a herd effect", async () => {
    const [fixture, candidates] = await startCandidates(4);
    await fixture.advanceClock(1000);
    fixture.server.log.length = 0;
    await fixture.until(candidates[0]?.election.stop() ?? Promise.reject());
    await fixture.untilTrue(() => leaders(candidates).length === 1);
    expect(leaders(candidates)).toEqual([1]);
    const listings = fixture.server.log.filter((line) => line === "getChildren2 /e");
    expect(listings.length).toBeLessThanOrEqual(4);
    expect(candidates[0]?.roles).toEqual(["leading", "ended"]);
  });

  test("passes to the next candidate when the leader's session expires, and the old leader rejoins", async () => {
    const [fixture, candidates] = await startCandidates(3);
    const [first] = candidates;
    fixture.server.expire(first?.client.sessionId ?? 0n);
    await fixture.untilTrue(() => candidates[1]?.election.role === "leading");
    await fixture.untilTrue(() => fixture.server.children("/e").length === 3);
    await fixture.advanceClock(1000);
    expect(leaders(candidates)).toEqual([1]);
    expect(first?.roles).toEqual(["leading", "suspended", "waiting"]);
  });

  test("makes a disconnected leader suspended until it reconnects", async () => {
    const [fixture, candidates] = await startCandidates(2);
    const [first] = candidates;
    const path = first?.election.ownPath;
    expect(first?.election.check()).toEqual({ type: "check", path, version: -1 });
    fixture.server.rejectsSessions = true;
    fixture.server.dropConnections();
    await fixture.advanceClock(1000);
    expect(first?.election.role).toBe("suspended");
    expect(first?.election.check()).toBeUndefined();
    fixture.server.rejectsSessions = false;
    await fixture.untilTrue(() => first?.election.role === "leading");
    expect(first?.election.ownPath).toBe(path);
    expect(first?.roles).toEqual(["leading", "suspended", "leading"]);
    expect(leaders(candidates)).toEqual([0]);
  });

  test("does not duplicate a candidate whose create response is lost", async () => {
    const fixture = new ClientFixture();
    await fixture.start(...ADDRESSES);
    fixture.server.change("/e", utf8(""));
    fixture.server.loseNext("losesReply", "create2");
    const candidate = addCandidate(fixture, "x", false);
    await fixture.untilTrue(() => candidate.election.role === "leading");
    expect(fixture.server.children("/e")).toHaveLength(1);
  });

  test("deposes a leader whose node is deleted", async () => {
    const [fixture, candidates] = await startCandidates(2);
    fixture.server.change(candidates[0]?.election.ownPath ?? "", undefined);
    await fixture.untilTrue(() => candidates[1]?.election.role === "leading");
    await fixture.untilTrue(() => candidates[0]?.election.role === "waiting");
    expect(candidates[0]?.roles).toEqual(["leading", "suspended", "waiting"]);
  });

  test("ends for a candidate whose session expires without renewal", async () => {
    const [fixture, [only]] = await startCandidates(1, false);
    fixture.server.expire(only?.client.sessionId ?? 0n);
    await fixture.untilTrue(() => only?.election.role === "ended");
    await fixture.until(only?.election.stop() ?? Promise.reject());
  });

  test("fences out a deposed leader's transactions", async () => {
    const [fixture, candidates] = await startCandidates(2);
    const [first] = candidates;
    const check = first?.election.check();
    fixture.server.expire(first?.client.sessionId ?? 0n);
    await fixture.untilTrue(() => candidates[1]?.election.role === "leading");
    const late = fixture
      .client()
      .multi([
        check ?? { type: "check", path: "/", version: 0 },
        { type: "setData", path: "/e", data: utf8("late"), version: -1 },
      ]);
    await expect(fixture.until(late)).rejects.toMatchObject({ code: "NONODE" });
  });
});
