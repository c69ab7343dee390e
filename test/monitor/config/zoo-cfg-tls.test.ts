import { expect, test } from "vitest";
import {
  buildConnectString,
  identifyMember,
  parseZooCfg,
} from "../../../monitor/config/zoo-cfg.ts";

const KEY = "kelp.clusterKeyFile=/key";
const parse = (...lines: string[]) =>
  parseZooCfg({ path: "zoo.cfg", text: ["dataDir=/d", "secureClientPort=9", ...lines].join("\n") });

test.each([
  [[], /has no certificate/],
  [["ssl.keyStore.location=a.pem"], /trusts no CA/],
  [[KEY, "clientPort=9"], /are both 9/],
  [[KEY, "ssl.clientAuth=false"], /ssl\.clientAuth.*none.*want.*need/],
  [[KEY, "ssl.keyStore.location=a.jks"], /keytool -importkeystore -srckeystore a.jks .* -nodes/],
  [[KEY, "ssl.trustStore.location=a", "ssl.trustStore.type=pkcs12"], /pkcs12 -in a -nokeys/],
  [[KEY, "ssl.crl=true"], /ssl.crl: Kelp cannot enforce/],
  [[KEY, "zookeeper.ssl.ciphersuites=x"], /ciphersuites: Kelp cannot enforce/],
  [[KEY, "ssl.enabledProtocols=TLSv1.3"], /always accepts TLS 1.2/],
])("rejects %j", (lines, problem) => {
  expect(() => parse(...lines)).toThrow(problem);
});

test.each(["ssl.crl=false", "ssl.protocol=TLSv1.2", "ssl.keyStore.password=secret"])(
  "ignores %s with a warning",
  (line) => {
    const { warnings, secureClient } = parse(KEY, line);
    expect(warnings).toEqual([expect.stringContaining("is ignored")]);
    expect(warnings[0]).not.toContain("secret");
    expect(secureClient).toMatchObject({ port: 9, clientAuth: "need" });
  },
);

test.each([
  [["server.1=a:1:2", "server.2=b:1:2"], "0.0.0.0", "127.0.0.1:9,b:9"],
  [["server.1=a:1:2;a:9", "server.2=b:1:2;b:8"], "a", "a:9,b:8"],
  [["server.1=a:1:2;7", "server.2=b:1:2;7"], "0.0.0.0", "127.0.0.1:7,b:7"],
  [["clientPort=7", "server.1=a:1:2;a:9", "server.2=b:1:2"], "a", "127.0.0.1:7,b:7"],
])("with %j, listens on %s and connects to %s", (lines, host, connectString) => {
  const cfg = parse(KEY, ...lines);
  const member = identifyMember(cfg, { path: "myid", text: "1" });
  expect(member.secureClient).toEqual({ host, port: 9 });
  expect(buildConnectString(cfg, member)).toBe(connectString);
});
