import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { ClusterError } from "../../../cluster/base/error.ts";
import { readEntries } from "../../../monitor/config/properties.ts";
import {
  buildConnectString,
  findDynamicConfigFile,
  identifyMember,
  parseZooCfg,
  type ZooCfg,
} from "../../../monitor/config/zoo-cfg.ts";
import {
  findIgnoreReason,
  isZooKey,
  UNSUPPORTED_SECURITY_SETTINGS,
  ZOO_SETTINGS,
} from "../../../monitor/config/zoo-cfg-keys.ts";
import {
  formatServer,
  parseServer,
  parseServerId,
} from "../../../monitor/config/zoo-cfg-server.ts";

const parse = (...lines: string[]): ZooCfg =>
  parseZooCfg({ path: "zoo.cfg", text: ["dataDir=/data", ...lines].join("\n") });

function problemsOf(run: () => unknown): string[] {
  try {
    run();
  } catch (error) {
    if (error instanceof ClusterError && error.code === "CONFIG_INVALID") {
      return error.message.split("\n");
    }
    throw error;
  }
  return [];
}

const ENSEMBLE = [
  "server.2=b:2888:3888;2182",
  "server.1=a:2888:3888;2181",
  "server.3=c:2888:3888:observer;2183",
];

test("parses a typical ensemble configuration", () => {
  const cfg = parse(
    "dataLogDir=/log",
    "tickTime=2000",
    "initLimit=10",
    "syncLimit=5",
    "clientPort=2181",
    "clientPortAddress=127.0.0.1",
    "maxClientCnxns=0",
    "4lw.commands.whitelist=stat, ruok,*",
    "autopurge.purgeInterval=1",
    "server.1=127.0.0.1:2888:3888",
    "server.2=127.0.0.1:2889:3889",
    "server.3=127.0.0.1:2890:3890",
  );
  expect(cfg).toMatchObject({
    dataDir: "/data",
    storeDir: "/data/kelp",
    dataLogDir: "/log",
    tickTimeMs: 2000,
    minSessionTimeoutMs: 4000,
    maxSessionTimeoutMs: 40_000,
    maxClientCnxns: 0,
    client: { host: "127.0.0.1", port: 2181 },
  });
  expect([...cfg.commandWhitelist]).toEqual(["stat", "ruok", "*"]);
  expect(cfg.servers.map(({ id }) => id)).toEqual([1, 2, 3]);
  expect(cfg.warnings).toEqual([
    "zoo.cfg:10:1: autopurge.purgeInterval is ignored: Kelp has no snapshot or log files to purge",
    expect.stringMatching(/^zoo\.cfg:2:1: dataLogDir .*kelp\.dataDir/),
  ]);
});

test("uses ZooKeeper's defaults", () => {
  expect(parse("clientPort=2181")).toMatchObject({
    tickTimeMs: 3000,
    maxClientCnxns: 60,
    juteMaxBuffer: 1_048_575,
    reapIntervalMs: 60_000,
    superDigest: undefined,
    allowUnauthenticatedPeers: false,
    maxTreeBytes: 0,
    skipAcl: false,
    extendedTypes: false,
    servers: [],
    clusterKeyFile: undefined,
    http: undefined,
    commandWhitelist: new Set(["srvr"]),
  });
});

test("accepts settings with and without the zookeeper. prefix", () => {
  for (const prefix of ["", "zookeeper."]) {
    const cfg = parse(
      `${prefix}DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=`,
      `${prefix}skipACL=yes`,
      `${prefix}extendedTypesEnabled=true`,
      `${prefix}jute.maxbuffer=4194304`,
    );
    expect(cfg).toMatchObject({
      superDigest: "super:D/InIHSb7yEEbrWz8b9l71RjZJU=",
      skipAcl: true,
      extendedTypes: true,
      juteMaxBuffer: 4_194_304,
      warnings: [],
    });
  }
});

test("parses kelp.* settings, and falls back to metricsProvider.httpPort", () => {
  const cfg = parse(
    "kelp.clusterKeyFile=/key",
    "kelp.dataDir=/fast",
    "kelp.httpPort=7000",
    "kelp.reapIntervalMs=1500",
  );
  expect(cfg).toMatchObject({ clusterKeyFile: "/key", storeDir: "/fast", reapIntervalMs: 1_500 });
  expect(cfg.http).toEqual({ host: "0.0.0.0", port: 7000 });
  expect(parse("metricsProvider.httpPort=7001").http).toEqual({ host: "0.0.0.0", port: 7001 });
});

test.each([
  [[], undefined],
  [["admin.serverAddress=a"], undefined],
  [["admin.enableServer=false", "admin.serverPort=1"], undefined],
  [["admin.enableServer=true"], { host: "0.0.0.0", port: 8080, commandUrl: "/commands" }],
  [
    ["admin.serverPort=1", "admin.serverAddress=a", "admin.commandURL=/zk/"],
    { host: "a", port: 1, commandUrl: "/zk" },
  ],
])("configures the AdminServer from %j", (lines, expected) => {
  expect(parse(...lines).adminServer).toEqual(expected);
});

describe("errors are reported with their position", () => {
  const cases: [what: string, lines: string[], problems: RegExp[]][] = [
    ["a value", ["clientPort=x"], [/^zoo\.cfg:2:12: clientPort is "x", expected a port from 1 /]],
    [
      "jute.maxbuffer above the message limit",
      ["jute.maxbuffer=10485760"],
      [/^zoo\.cfg:2:16: jute\.maxbuffer .*"10485760".* 1024 to 4194304\b/],
    ],
    ["a server line", ["server.1=a:1:b"], [/^zoo\.cfg:2:14: server\.1 .*port "b"/]],
    ["a server id", ["server.one=a:1:2"], [/^zoo\.cfg:2:1: .*invalid server id "one"/]],
    [
      "an id given twice",
      ["server.1=a:1:2", "server.1=b:1:2"],
      [/^zoo\.cfg:3:1: server\.1 is .* twice/],
    ],
    ["a URL path", ['admin.commandURL=/"a'], [/^zoo\.cfg:2:18: .* expected a URL path/]],
    ["groups", ["group.1=1:2:3"], [/^zoo\.cfg:2:1: group\.1: /]],
    [
      "a misspelt kelp.* key",
      ["kelp.clusterKeyfile=x"],
      [/unknown setting .*did you mean kelp\.clusterKeyFile\?$/],
    ],
    [
      "timeouts",
      ["minSessionTimeout=9", "maxSessionTimeout=8"],
      [/minSessionTimeout \(9\) is greater/],
    ],
    ["an address with an invalid port", ["clientPort=x", "clientPortAddress=::1"], [/"x"/]],
    ["an address without port", ["clientPortAddress=::1"], [/^zoo\.cfg:2:1: .* clientPort is not/]],
    [
      "an unsupported security setting",
      ["quorum.auth.serverRequireSasl=true", "sslQuorum=true"],
      [/^zoo\.cfg:2:1: quorum.auth.serverRequireSasl: /, /sslQuorum requires kelp.tls=always/],
    ],
    [
      "enforcement without schemes",
      ["enforce.auth.enabled=true"],
      [/requires enforce.auth.schemes/],
    ],
    ["an unknown scheme", ["enforce.auth.schemes=sasl,krb5"], [/krb5.*digest, sasl, x509/]],
    ["required SASL without users", ["sessionRequireClientSASLAuth=true"], [/set kelp.jaasFile/]],
    ["only observers", ["server.1=a:1:2:observer"], [/all servers are observers/]],
    ["several at once", ["tickTime=0", "clientPort="], [/tickTime is "0"/, /clientPort is ""/]],
  ];
  test.each(cases)("%s", (_, lines, problems) => {
    const found = problemsOf(() => parse(...lines));
    expect(found).toHaveLength(problems.length);
    for (const [index, problem] of problems.entries()) expect(found[index]).toMatch(problem);
  });

  test("a missing dataDir", () => {
    const found = problemsOf(() => parseZooCfg({ path: "zoo.cfg", text: "clientPort=1" }));
    expect(found).toEqual([expect.stringMatching(/^zoo\.cfg: dataDir .*dataDir=/)]);
  });

  test("a super digest is not repeated in the message", () => {
    const [line] = problemsOf(() => parse("DigestAuthenticationProvider.superDigest=secret"));
    expect(line).toContain("expected super:");
    expect(line).not.toContain("secret");
  });
});

describe("warnings", () => {
  test.each([
    ["clientport=2181", /ignored: unknown setting; did you mean clientPort\?/],
    ["ssl.crl=true", /secureClientPort/],
    ["whatever=1", /whatever is ignored: unknown setting$/],
    ["quorum.auth.serverRequireSasl=false", /serverRequireSasl is ignored/],
    ["dataDir=/other", /zoo\.cfg:2:1: dataDir .* 1:1/],
  ])("%s", (line, warning) => {
    expect(parse(line).warnings).toEqual([expect.stringMatching(warning)]);
  });

  test("peerType without an observer line", () => {
    const isWarned = (...lines: string[]): boolean =>
      parse("peerType=observer", ...lines).warnings.some((text) => text.includes("peerType"));
    expect([isWarned("server.1=a:1:2"), isWarned(...ENSEMBLE)]).toEqual([true, false]);
  });
});

describe("identifyMember", () => {
  const identify = (cfg: ZooCfg, text: string | undefined) =>
    identifyMember(cfg, { path: "myid", text });

  test("takes the client address from the server line or clientPort", () => {
    expect(identify(parse(...ENSEMBLE), "2\n")).toEqual({
      id: 2,
      client: { host: "0.0.0.0", port: 2182 },
    });
    const plain = parse("clientPort=5", "server.1=a:1:2", "server.2=a:3:4");
    expect(identify(plain, "1")).toEqual({ id: 1, client: { host: "0.0.0.0", port: 5 } });
  });

  test("accepts an observer", () => {
    expect(identify(parse(...ENSEMBLE), "3")).toMatchObject({ id: 3, client: { port: 2183 } });
  });

  test("needs no myid for a standalone monitor", () => {
    expect(identify(parse("clientPort=5"), undefined)).toMatchObject({
      id: 0,
      client: { port: 5 },
    });
  });

  test.each([
    [[...ENSEMBLE], undefined, /myid is missing; .*one of 1, 2/],
    [[...ENSEMBLE], "x", /myid:1:1: invalid server id "x"/],
    [[...ENSEMBLE], "9", /has no server\.9 line/],
    [
      ["clientPort=9", ...ENSEMBLE],
      "1",
      /clientPort \(0\.0\.0\.0:9\) conflicts with server\.1 \(0\.0\.0\.0:2181\)/,
    ],
    [["server.1=a:1:2"], "1", /no client port/],
    [[], undefined, /no client port/],
  ])("rejects %j with myid %j", (lines, myid, problem) => {
    expect(problemsOf(() => identify(parse(...lines), myid))).toEqual([
      expect.stringMatching(problem),
    ]);
  });
});

test("reads server lines from a dynamic config file", () => {
  const main = { path: "zoo.cfg", text: "dataDir=/d\ndynamicConfigFile=/d/zoo.cfg.dynamic.1" };
  expect(findDynamicConfigFile(main)).toBe("/d/zoo.cfg.dynamic.1");
  const dynamic = { path: "dyn", text: "server.1=a:1:2:participant;9\nserver.x=1" };
  expect(problemsOf(() => parseZooCfg(main, dynamic))).toEqual([
    expect.stringMatching(/^dyn:2:1: /),
  ]);
  const cfg = parseZooCfg(main, { path: "dyn", text: "server.1=a:1:2:participant;9" });
  expect(cfg.servers).toHaveLength(1);
});

test("any text parses or throws CONFIG_INVALID", async () => {
  const line = fc.constantFrom(
    "server.1=",
    "clientPort",
    "=",
    "tickTime:",
    "\\",
    "a:1:2",
    ";",
    "x",
  );
  await fc.assert(
    fc.property(fc.array(line), (parts) => {
      problemsOf(() => parse(parts.join("")));
    }),
  );
});

describe("the embedded controller", () => {
  const key = "kelp.clusterKeyFile=/key";

  test("is enabled only if its address is configured", () => {
    const addressLines = ["kelp.controllerAddress=10.0.0.1", "kelp.controllerPort=6789"];
    expect(parse(key, ...addressLines).controller).toEqual({ host: "10.0.0.1", port: 6789 });
    expect(parse(key).controller).toBeUndefined();
  });

  test.each([
    [
      "without the key",
      ["kelp.controllerAddress=a", "kelp.controllerPort=1"],
      /kelp\.clusterKeyFile/,
    ],
    ["without an address", [key, "kelp.controllerPort=1"], /kelp\.controllerAddress=/],
    ["without a port", [key, "kelp.controllerAddress=a"], /kelp\.controllerPort is not/],
  ])("is rejected %s", (_, lines, problem) => {
    expect(() => parse(...lines)).toThrow(problem);
  });
});

describe("buildConnectString", () => {
  test("lists this member first, then the other server lines", () => {
    const cfg = parse(
      "server.1=a:1:2;2181",
      "server.2=b:1:2;10.0.0.2:2182",
      "server.3=[::1]:1:2;2183",
    );
    const self = identifyMember(cfg, { path: "myid", text: "2" });
    expect(buildConnectString(cfg, self)).toBe("10.0.0.2:2182,a:2181,[::1]:2183");
  });

  test("uses clientPort for server lines without a client port", () => {
    const cfg = parse("clientPort=2181", "server.1=a:1:2", "server.2=b:1:2", "server.3=c:1:2");
    const self = identifyMember(cfg, { path: "myid", text: "1" });
    expect(buildConnectString(cfg, self)).toBe("127.0.0.1:2181,b:2181,c:2181");
  });

  test("gives a standalone monitor's own port", () => {
    const cfg = parse("clientPort=2181");
    const self = identifyMember(cfg, { path: "myid", text: undefined });
    expect(buildConnectString(cfg, self)).toBe("127.0.0.1:2181");
  });
});

const read = (text: string): string[] =>
  readEntries({ path: "zoo.cfg", text }).map(
    ({ key, value, position, valuePosition }) =>
      `${key}|${value}|${position.line}:${position.column}|${valuePosition.line}:${valuePosition.column}`,
  );

describe("lines of a properties file", () => {
  const cases: [what: string, text: string, expected: string[]][] = [
    ["an equals sign", "a=b", ["a|b|1:1|1:3"]],
    ["whitespace around the separator and the value", "  a  =  b  ", ["a|b|1:3|1:9"]],
    ["a colon", "a:b", ["a|b|1:1|1:3"]],
    ["whitespace as the separator", "a\tb c", ["a|b c|1:1|1:3"]],
    ["a separator inside the value", "server.1=h:1:2", ["server.1|h:1:2|1:1|1:10"]],
    ["no value", "a=", ["a||1:1|1:3"]],
    ["a key alone", "a", ["a||1:1|1:2"]],
    ["comments and empty lines", "# a=b\n\n ! c\n\nd=e", ["d|e|5:1|5:3"]],
    ["a continued line", "a=b\\\n   c", ["a|bc|1:1|1:3"]],
    ["a value on the next line", "a=\\\n  c", ["a|c|1:1|2:3"]],
    ["a continued last line", "a=b\\", ["a|b|1:1|1:3"]],
    [
      "an even number of backslashes ends the line",
      "a=b\\\\\nc=d",
      ["a|b\\|1:1|1:3", "c|d|2:1|2:3"],
    ],
    ["escapes", "a\\ b=\\u0041\\tx\\q", ["a b|A\txq|1:1|1:6"]],
    ["CRLF and CR line endings", "a=1\r\nb=2\rc=3", ["a|1|1:1|1:3", "b|2|2:1|2:3", "c|3|3:1|3:3"]],
    ["nothing", "", []],
  ];
  test.each(cases)("%s", (_, text, expected) => {
    expect(read(text)).toEqual(expected);
  });
});

test("parses any text, with positions inside it", async () => {
  await fc.assert(
    fc.property(fc.string({ unit: fc.constantFrom(..."a=:\\ \n\t#!u0".split("")) }), (text) => {
      const lines = text.split(/\r\n|\r|\n/);
      for (const { position, valuePosition } of readEntries({ path: "p", text })) {
        for (const { line, column } of [position, valuePosition]) {
          const length = lines[line - 1]?.length ?? -1;
          expect(column).toBeGreaterThan(0);
          expect(column).toBeLessThanOrEqual(length + 1);
        }
      }
    }),
  );
});

describe("required authentication", () => {
  const ENFORCE = ["enforce.auth.enabled=true", "enforce.auth.schemes=sasl, digest"];

  test.each<[string[], string[] | undefined, RegExp]>([
    [["enforce.auth.schemes=digest"], undefined, /^$/],
    [ENFORCE, ["sasl", "digest"], /includes digest, in which any client/],
    [[...ENFORCE, "sessionRequireClientSASLAuth=true"], ["sasl"], /set kelp.clusterKeyFile/],
    [["sessionRequireClientSASLAuth=true", "kelp.clusterKeyFile=key"], ["sasl"], /^$/],
  ])("%j requires %j", (lines, schemes, warning) => {
    const cfg = parse("kelp.jaasFile=jaas.conf", ...lines);
    expect(cfg.requiredSchemes).toEqual(schemes);
    expect(cfg.warnings.join()).toMatch(warning);
  });
});

describe("zoo.cfg keys", () => {
  test("no supported key is also listed as ignored or unsupported", () => {
    const used = Object.keys(ZOO_SETTINGS).filter((key) => !key.startsWith("metricsProvider."));
    expect(
      used.filter(
        (key) => findIgnoreReason(key) !== undefined || UNSUPPORTED_SECURITY_SETTINGS.has(key),
      ),
    ).toEqual([]);
  });

  test("inherited object properties are not keys", () => {
    expect(isZooKey("clientPort")).toBe(true);
    expect(isZooKey("toString")).toBe(false);
  });

  test.each([
    ["clientPort", "2181", 2181],
    ["clientPort", "0", undefined],
    ["tickTime", "+2000", 2000],
    ["tickTime", "2s", undefined],
    ["minSessionTimeout", "-1", -1],
    ["skipACL", "yes", true],
    ["skipACL", "true", undefined],
    ["extendedTypesEnabled", "TRUE", true],
    ["quorumListenOnAllIPs", "1", undefined],
    ["dataDir", "", undefined],
    ["jute.maxbuffer", "4194304", 4 << 20],
    ["jute.maxbuffer", "4194305", undefined],
    ["kelp.reapIntervalMs", "1000", 1000],
    ["kelp.reapIntervalMs", "999", undefined],
  ] as const)("%s=%s", (key, text, value) => {
    expect(ZOO_SETTINGS[key].parse(text)).toBe(value);
  });
});

describe("server lines", () => {
  const cases: [text: string, expected: string][] = [
    ["zoo1:2888:3888", "zoo1 2888 3888 participant -"],
    ["zoo1:2888:3888:participant", "zoo1 2888 3888 participant -"],
    ["zoo1:2888:3888:OBSERVER", "zoo1 2888 3888 observer -"],
    ["10.0.0.1:2888:3888;2181", "10.0.0.1 2888 3888 participant 0.0.0.0:2181"],
    ["zoo1:2888:3888:participant;10.0.0.1:2181", "zoo1 2888 3888 participant 10.0.0.1:2181"],
    ["[::1]:2888:3888;[fe80::1]:2181", "::1 2888 3888 participant fe80::1:2181"],
    ["a:1:2|b:3:4:observer", "a 1 2,b 3 4 observer -"],
    ["[2001:db8::1]:1:2|10.0.0.1:3:4;5", "2001:db8::1 1 2,10.0.0.1 3 4 participant 0.0.0.0:5"],
  ];
  test.each(cases)("%s", (text, expected) => {
    const line = parseServer(1, text);
    if ("problem" in line) throw new Error(line.problem);
    const addresses = line.addresses.map((a) => `${a.host} ${a.peerPort} ${a.electionPort}`);
    const client = line.client === undefined ? "-" : `${line.client.host}:${line.client.port}`;
    expect(`${addresses.join(",")} ${line.role} ${client}`).toBe(expected);
    expect(line).toMatchObject({ id: 1, text });
  });

  const invalidLines: [text: string, offset: number, part: string][] = [
    ["zoo1", 0, "two ports"],
    ["zoo1:2888", 0, "two ports"],
    ["zoo1:2888:3888:participant:x", 0, "two ports"],
    [":2888:3888", 0, "no host"],
    ["zoo1:x:3888", 5, '"x"'],
    ["zoo1:2888:70000", 10, '"70000"'],
    ["zoo1:2888:2888", 0, "must differ"],
    ["zoo1:2888:3888:leader", 15, '"leader"'],
    ["a:1:2:observer|b:3:4:participant", 15, "two roles"],
    ["a:1:2|b:3:x", 10, '"x"'],
    ["[::1:2888:3888", 0, '"["'],
    ["a:1:2;b:c:3", 6, "client address"],
    ["a:1:2;x", 6, "client address"],
    ["a:1:2;1;2", 0, '";"'],
    ["", 0, "no host"],
  ];
  test.each(invalidLines)("rejects %s", (text, offset, part) => {
    const line = parseServer(1, text);
    expect(line).toMatchObject({ offset, problem: expect.stringContaining(part) });
  });

  test.each([
    ["a:1:2", "a:1:2:participant"],
    ["a:1:2;3", "a:1:2:participant;0.0.0.0:3"],
    ["[::1]:1:2|b:3:4:observer;[::2]:5", "[::1]:1:2|b:3:4:observer;[::2]:5"],
  ])("formats %s as ZooKeeper does", (text, expected) => {
    const line = parseServer(1, text);
    if ("problem" in line) throw new Error(line.problem);
    expect(formatServer(line)).toBe(expected);
  });

  test("ids are non-negative 32-bit integers", () => {
    expect(["0", "1", "255", "2147483647"].map(parseServerId)).toEqual([0, 1, 255, 2147483647]);
    expect(["", "-1", "x", "1.5", "2147483648"].map(parseServerId)).toEqual(
      new Array(5).fill(undefined),
    );
  });
});
