import { describe, expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { digestId } from "../../../cluster/zookeeper/protocol/acl.ts";
import { ERRORS } from "../../../cluster/zookeeper/protocol/errors.ts";
import {
  addressIdentity,
  authenticate,
  formatUserName,
  splitAddress,
} from "../../../monitor/zookeeper/credentials.ts";
import { withClient } from "./server-fixture.ts";

describe("addresses are formatted as in Java", () => {
  test.each([
    ["127.0.0.1:55936", "127.0.0.1", "55936"],
    ["[::1]:5", "0:0:0:0:0:0:0:1", "5"],
    ["[::ffff:10.1.2.3]:5", "10.1.2.3", "5"],
    ["[2001:DB8::00ff:0]:5", "2001:db8:0:0:0:0:ff:0", "5"],
    ["[fe80::1%eth0]:5", "fe80:0:0:0:0:0:0:1", "5"],
    ["[::]:5", "0:0:0:0:0:0:0:0", "5"],
    ["[1:2:3:4:5:6:7:8]:5", "1:2:3:4:5:6:7:8", "5"],
    ["host:5", "host", "5"],
  ])("%s", (address, host, port) => {
    expect(splitAddress(address)).toEqual({ host, port });
    expect(addressIdentity(address)).toEqual({ scheme: "ip", id: host });
  });
});

test.each([
  ["super:test", "super:D/InIHSb7yEEbrWz8b9l71RjZJU="],
  ["a:b", "a:3OptnM09ILoVSfbZtd3mB0IViII="],
  ["foo", "foo:C+7Hteo/D9vJXQ3UfzxbwnXaijM="],
])("the digest of %s matches ZooKeeper's", (credentials, id) => {
  expect(digestId(credentials)).toBe(id);
});

describe("credentials", () => {
  const client = { address: "10.0.0.1:5", identities: [addressIdentity("10.0.0.1:5")] };
  const SUPER = digestId("super:test");
  const identitiesAfter = (scheme: string, auth: string | undefined, from = client) => {
    const bytes = auth === undefined ? undefined : utf8(auth);
    const found = authenticate(from, { scheme, auth: bytes }, [SUPER]);
    return found?.map(({ scheme: kind, id }) => `${kind}|${id}`);
  };

  test("a digest adds an identity, and the super digest adds two", () => {
    const added = (auth: string) => new Set(identitiesAfter("digest", auth));
    expect(added("a:b")).toEqual(new Set(["ip|10.0.0.1", `digest|${digestId("a:b")}`]));
    expect(added("super:test")).toEqual(new Set(["ip|10.0.0.1", `digest|${SUPER}`, "super|"]));
  });

  test("identities are in the order in which Apache ZooKeeper 3.8 lists them", () => {
    let from = { address: "127.0.0.1:5", identities: [addressIdentity("127.0.0.1:5")] };
    for (const [at, user] of ["ann", "bob", "carl", "dora", "eve", "fred", "gina"].entries()) {
      const auth = utf8(`${user}:${at + 1}`);
      const identities = authenticate(from, { scheme: "digest", auth }, []) ?? [];
      from = { ...from, identities: [...identities] };
    }
    expect(from.identities.map(formatUserName).join(" ")).toBe(
      "fred gina eve carl dora 127.0.0.1 ann bob",
    );
  });

  test("no client is super without a configured super digest", () => {
    const auth = utf8("super:test");
    expect(authenticate(client, { scheme: "digest", auth }, [])).toHaveLength(2);
  });

  test("the ip scheme adds nothing new", () => {
    expect(identitiesAfter("ip", "whatever")).toEqual(["ip|10.0.0.1"]);
  });

  test.each([
    ["world", "anyone"],
    ["super", ""],
    ["sasl", "x"],
    ["digest", undefined],
  ])("%s is rejected", (scheme, auth) => {
    expect(identitiesAfter(scheme, auth)).toBeUndefined();
  });

  test("the number of identities per connection is limited", () => {
    let from = { ...client };
    let count = 1;
    for (;;) {
      const identities = authenticate(from, { scheme: "digest", auth: utf8(`u${count}:p`) }, []);
      if (identities === undefined) break;
      from = { ...from, identities: [...identities] };
      count += 1;
    }
    expect(count).toBe(255);
    expect(identitiesAfter("digest", "u1:p", from)).toHaveLength(255);
  });

  test("the size of a connection's identities is limited", () => {
    const large = "u".repeat(10_000);
    const identities = authenticate(client, { scheme: "digest", auth: utf8(`${large}:p`) }, []);
    expect(identities).toHaveLength(2);
    const from = { ...client, identities: [...(identities ?? [])] };
    expect(identitiesAfter("digest", `${large}2:p`, from)).toBeUndefined();
    expect(identitiesAfter("digest", `${large}:p`, from)).toHaveLength(2);
    expect(identitiesAfter("digest", "small:p", from)).toHaveLength(3);
  });

  test("whoAmI shows users, not hashes", () => {
    expect(formatUserName({ scheme: "digest", id: "a:hash" })).toBe("a");
    expect(formatUserName({ scheme: "ip", id: "::1" })).toBe("::1");
    expect(formatUserName({ scheme: "super", id: "" })).toBe("");
  });
});

describe("auth packets", () => {
  const acl = [{ perms: 31, id: { scheme: "digest", id: digestId("a:b") } }];

  test("apply to later requests at once, and are answered in order", () => {
    const { fixture, client } = withClient();
    client.send(
      client.packet("create", { path: "/a", data: undefined, acl, flags: 0 }),
      client.packet("getData", { path: "/a", watch: false }),
      client.packet("auth", { type: 0, scheme: "digest", auth: utf8("a:b") }, -4),
      client.packet("getData", { path: "/a", watch: false }),
    );
    expect(client.take()).toEqual([]);
    fixture.commit();
    expect(client.take()).toEqual([
      "xid=1 error=0",
      `xid=2 error=${ERRORS.NOAUTH}`,
      "xid=-4 error=0",
      "xid=3 error=0",
    ]);
  });

  test("that fail get AUTHFAILED and close the connection", () => {
    const { fixture, client } = withClient();
    client.send(
      client.packet("auth", { type: 0, scheme: "world", auth: utf8("x") }, -4),
      client.packet("getData", { path: "/", watch: false }),
    );
    expect([client.take(), client.state]).toEqual([[`xid=-4 error=${ERRORS.AUTHFAILED}`], "ended"]);
    expect(fixture.server.counts.authFailures).toBe(1);
  });
});
