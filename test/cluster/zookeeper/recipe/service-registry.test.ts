import { describe, expect, test, vi } from "vitest";
import { decodeUtf8, utf8 } from "../../../../cluster/base/bytes.ts";
import {
  MemberList,
  type Members,
  Registration,
} from "../../../../cluster/zookeeper/recipe/service-registry.ts";
import { ADDRESSES, ClientFixture } from "../client/client-fixture.ts";

function formatMembers(members: Members): string {
  return [...members].map(([name, data]) => `${name}=${decodeUtf8(data)}`).join(" ");
}

async function start() {
  const fixture = new ClientFixture();
  await fixture.start(...ADDRESSES);
  const listings: string[] = [];
  const failures: unknown[] = [];
  const onFailure = (error: unknown): void => {
    failures.push(error);
  };
  const list = new MemberList({
    client: fixture.client({ renews: true }),
    path: "/services/osd",
    onChange: (members) => listings.push(formatMembers(members)),
    onFailure,
  });
  return {
    fixture,
    listings,
    failures,
    list,
    register: (name: string, data: string) => {
      const client = fixture.client({ renews: true });
      const registration = new Registration({
        client,
        path: "/services/osd",
        name,
        data: utf8(data),
        onFailure,
      });
      return { registration, client };
    },
    waitForListing: (texts: string) => fixture.untilTrue(() => listings.at(-1) === texts),
  };
}

describe("a registry", () => {
  test("sends nothing for an update with the same data", async () => {
    const { register, waitForListing } = await start();
    const { registration, client } = register("0", "a");
    await waitForListing("0=a");
    register("1", "b");
    await waitForListing("0=a 1=b");
    const getData = vi.spyOn(client, "getData");
    registration.update(utf8("a"));
    register("2", "c");
    await waitForListing("0=a 1=b 2=c");
    expect(getData).not.toHaveBeenCalled();
  });

  test("reports members joining, changing and leaving", async () => {
    const { register, waitForListing, list, fixture } = await start();
    await waitForListing("");
    const a = register("a", "1").registration;
    await waitForListing("a=1");
    register("b", "2");
    await waitForListing("a=1 b=2");
    a.update(utf8("3"));
    await waitForListing("a=3 b=2");
    await fixture.until(a.stop());
    await waitForListing("b=2");
    expect(formatMembers(list.members)).toBe("b=2");
  });

  test("lists more members than the client may have requests in flight, without retries", async () => {
    const fixture = new ClientFixture(1, 64 << 10);
    await fixture.start(...ADDRESSES);
    fixture.server.change("/many", utf8(""));
    for (let member = 0; member < 601; member++) fixture.server.change(`/many/${member}`, utf8(""));
    const client = fixture.client({ maxOutstandingRequests: 600 });
    const list = new MemberList({ client, path: "/many", onChange: () => {}, onFailure: () => {} });
    await fixture.untilTrue(() => list.members.size === 601);
    expect(fixture.server.log.filter((request) => request === "getChildren2 /many")).toHaveLength(
      1,
    );
  });

  test("rereads only changed members", async () => {
    const { register, waitForListing, fixture } = await start();
    register("a", "1");
    const b = register("b", "1").registration;
    await waitForListing("a=1 b=1");
    await fixture.advanceClock(100);
    fixture.server.log.length = 0;
    b.update(utf8("2"));
    await waitForListing("a=1 b=2");
    expect(fixture.server.log).not.toContain("getData /services/osd/a");
  });

  test("re-registers a member after its session expires", async () => {
    const { register, waitForListing, fixture, listings, failures } = await start();
    const { client } = register("a", "1");
    await waitForListing("a=1");
    fixture.server.expire(client.sessionId);
    await fixture.untilTrue(() => listings.join("|").endsWith("a=1||a=1"));
    expect(failures).toEqual([]);
  });

  test("re-registers a member whose node is deleted", async () => {
    const { register, waitForListing, fixture, listings } = await start();
    register("a", "1");
    await waitForListing("a=1");
    fixture.server.change("/services/osd/a", undefined);
    await fixture.untilTrue(() => fixture.server.children("/services/osd").length === 1);
    await fixture.advanceClock(100);
    expect(listings.at(-1)).toBe("a=1");
  });

  test("registers a member whose create response is lost", async () => {
    const { register, waitForListing, fixture, failures } = await start();
    await waitForListing("");
    fixture.server.loseNext("losesReply", "create2");
    register("a", "1");
    await waitForListing("a=1");
    expect(failures).toEqual([]);
  });

  test("gives a name to the newest session, and fails the previous holder", async () => {
    const { register, waitForListing, failures, fixture } = await start();
    register("a", "old");
    await waitForListing("a=old");
    register("a", "new");
    await waitForListing("a=new");
    await fixture.untilTrue(() => failures.length > 0);
    expect(failures).toMatchObject([{ code: "NODEEXISTS", path: "/services/osd/a" }]);
  });

  test("creates no znodes until a member registers", async () => {
    const { register, waitForListing, fixture } = await start();
    await waitForListing("");
    await fixture.advanceClock(100);
    expect([...fixture.server.nodes.keys()]).toEqual(["/"]);
    register("a", "1");
    await waitForListing("a=1");
  });

  test("waits for the name if mayTakeOver returns false", async () => {
    const { register, waitForListing, fixture, failures } = await start();
    const { registration } = register("a", "foreign");
    await waitForListing("a=foreign");
    const late = new Registration({
      client: fixture.client(),
      path: "/services/osd",
      name: "a",
      data: utf8("own"),
      mayTakeOver: (data) => decodeUtf8(data) !== "foreign",
      onFailure: (error) => failures.push(error),
    });
    await fixture.advanceClock(1000);
    expect(decodeUtf8(fixture.server.nodes.get("/services/osd/a")?.data ?? utf8(""))).toBe(
      "foreign",
    );
    await fixture.until(registration.stop());
    await waitForListing("a=own");
    expect(failures).toEqual([]);
    await fixture.until(late.stop());
  });

  test("is reread after the watcher's own session expires", async () => {
    const { register, waitForListing, fixture, failures } = await start();
    const { registration } = register("a", "1");
    await waitForListing("a=1");
    const [watcherSession = 0n] = fixture.server.sessionIds;
    fixture.server.expire(watcherSession);
    registration.update(utf8("2"));
    await waitForListing("a=2");
    expect(failures).toEqual([]);
  });
});
