/** Compares secureClientPort with Apache ZooKeeper's, and runs a cluster on Apache ZooKeeper's. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { openKeyring } from "../../../agent/layout/keyring.ts";
import { withClient } from "../../../cli/connect/zookeeper.ts";
import { createKeyFile } from "../../../cluster/auth/key-file.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { openCoordinator } from "../../../cluster/coordination/identity.ts";
import { CREDENTIALS_PATH, PATHS } from "../../../cluster/coordination/paths.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { PERMS } from "../../../cluster/zookeeper/protocol/acl.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { spawnKelp } from "../../harness/cluster/daemon.ts";
import { Ensemble } from "../../harness/cluster/ensemble.ts";
import { APACHE, APACHE_TOOL, KELP } from "../../harness/cluster/server-kind.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { interopTool } from "../../harness/interop.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { createThirdPartyCa } from "../../harness/third-party-ca.ts";
import { expectDone, startProgram } from "./interactive-process.ts";

const KAZOO = {
  command: "/usr/lib/python3/dist-packages/kazoo/client.py",
  debianPackage: "python3-kazoo",
};
const KAZOO_SCRIPT = `
import sys
from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError
from kazoo.security import make_acl
server, ca, pem = sys.argv[1:]
client = KazooClient(server, use_ssl=True, ca=ca, certfile=pem, keyfile=pem)
client.start()
client.create("/mine", b"x", acl=[make_acl("x509", "CN=alice", all=True)])
client.create("/other", b"x", acl=[make_acl("x509", "CN=bob", all=True)])
assert client.get("/mine")[0] == b"x"
try:
    client.get("/other")
except NoAuthError:
    print("done")
client.stop()`;

import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";

const utf8 = (utf8String: string) => [{ utf8String }];
/** Needs escapes, a multi-valued component and an attribute without an RFC 2253 keyword. */
const ODD_SUBJECT = [
  { DC: ["example"] },
  { O: utf8(' #a,b+c="d"\\<e>; ') },
  { E: ["a@example.com"] },
  { OU: utf8("x"), "0.9.2342.19200300.100.1.1": utf8("user") },
  { CN: utf8("Jürgen") },
];
const ACL_IDS = [
  ...["CN=a", "cn = a, o=b;ou=c+dc=d", 'CN="a,b"', "CN=a\\,b", "CN=", "OID.2.5.4.3=a", "1.2.3=a"],
  ...["EMAILADDRESS=a@b", "a", "CN=a,", "CN=a,b", "X=a", "=a", 'CN="a', "CN=a\\q", "CN=a\\"],
];

interopTool(APACHE_TOOL)("secureClientPort", () => {
  const directory = useTemporaryDirectory(beforeAll);
  const path = (name: string): string => join(directory, name);
  const ensembles: Ensemble[] = [];
  /** The secure addresses of Apache ZooKeeper and of Kelp. */
  const servers: string[] = [];

  beforeAll(async () => {
    const [ca, otherCa] = [await createThirdPartyCa("ca"), await createThirdPartyCa("other")];
    const clusterCa = await new Keyring(await createKeyFile(path("key"))).authority();
    const files = {
      "ca.pem": ca.pem,
      "other-ca.pem": otherCa.pem,
      "trust.pem": ca.pem + clusterCa.certificate.toString(),
      "server.pem": await ca.issue("CN=server", { names: ["127.0.0.1"], isRsa: true }),
      "alice.pem": await ca.issue("CN=alice"),
      "admin.pem": await ca.issue("O=Example, CN=admin"),
      "odd.pem": await ca.issue(ODD_SUBJECT),
    };
    for (const [name, text] of Object.entries(files)) writeFileSync(path(name), text);
    const ports = await freePorts(2);
    const starting = [APACHE, KELP].map(async (kind, index) => {
      const settings = {
        secureClientPort: ports[index] ?? 0,
        secureClientPortAddress: "127.0.0.1",
        serverCnxnFactory: "org.apache.zookeeper.server.NettyServerCnxnFactory",
        "ssl.keyStore.location": path("server.pem"),
        "ssl.trustStore.location": path("trust.pem"),
        "X509AuthenticationProvider.superUser": "CN=admin,O=Example",
        forceSync: "no",
      };
      servers[index] = `127.0.0.1:${ports[index]}`;
      ensembles[index] = await Ensemble.start({ kind, size: 1, settings });
    });
    await Promise.all(starting);
  });
  afterAll(() => Promise.all(ensembles.map((ensemble) => ensemble.close())));

  /** Runs a scenario on both servers, and returns its result after checking that they agree. */
  async function compare<T>(user: string, scenario: (client: ZooKeeperClient) => Promise<T>) {
    const tls = { tlsCa: path("ca.pem"), tlsCert: path(`${user}.pem`) };
    const results = servers.map((server) => withClient({ server, ...tls }, scenario));
    const [expected, actual] = await Promise.all(results);
    expect(actual).toEqual(expected);
    return actual;
  }
  const outcomeOf = (request: Promise<unknown>): Promise<string> =>
    request.then(
      () => "OK",
      (error) => error.code,
    );
  const create = (client: ZooKeeperClient, znode: string, scheme: string, id: string) =>
    client.create(znode, EMPTY_BYTES, { acl: [{ perms: PERMS.ALL, id: { scheme, id } }] });

  test.each(["alice", "admin", "odd"])("the identities and the auth ACL of %s", async (user) => {
    const result = await compare(user, async (client) => {
      await client.addAuth("x509", "");
      await client.addAuth("digest", "a:b");
      await create(client, `/${user}`, "auth", "");
      await create(client, `/${user}/locked`, "x509", "CN=nobody");
      const read = await outcomeOf(client.getData(`/${user}/locked`));
      return {
        read,
        identities: await client.whoAmI(),
        acl: (await client.getAcl(`/${user}`)).acl,
      };
    });
    expect(result?.read).toBe(user === "admin" ? "OK" : "NOAUTH");
    expect(result?.acl.map(({ id }) => id.scheme).sort()).toEqual(["digest", "x509"]);
  });

  test("the valid x509 ids", async () => {
    const outcomes = await compare("alice", (client) =>
      Promise.all(
        ACL_IDS.map(
          async (id, at) => `${id} ${await outcomeOf(create(client, `/${at}`, "x509", id))}`,
        ),
      ),
    );
    expect(outcomes).toEqual(expect.arrayContaining(["CN=a OK", "a INVALIDACL"]));
  });

  test("zkCli with Netty and PEM stores", async () => {
    const properties = [
      "clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
      "client.secure=true",
      `ssl.keyStore.location=${path("alice.pem")}`,
      `ssl.trustStore.location=${path("ca.pem")}`,
    ].map((property) => `-Dzookeeper.${property}`);
    // Debian's zkCli.sh lacks some of the Netty jars, so use the server's command line.
    const [java = "", ...options] = APACHE.command.slice(0, -1);
    const main = [...options, ...properties, "org.apache.zookeeper.ZooKeeperMain"];
    const runs = servers.map(async (server) => {
      const cli = startProgram(java, [...main, "-server", server]);
      await cli.expectOutput(/state:SyncConnected/);
      await cli.run("whoami", /x509: CN=alice\n/);
      await cli.run("create /cli hello x509:CN=alice:r", /Created \/cli\n/);
      await cli.run("get /cli", /hello\n/);
      await cli.run("set /cli x", /Insufficient permission : \/cli/);
    });
    await Promise.all(runs);
  });

  interopTool(KAZOO)("kazoo", () => {
    test("uses x509 ACLs", async () => {
      for (const server of servers) {
        const args = ["-c", KAZOO_SCRIPT, server, path("ca.pem"), path("alice.pem")];
        await expectDone(startProgram("/usr/bin/python3", args));
      }
    });
  });

  function useApache(ca: string, server = servers[0]): void {
    onTestFinished(() => void vi.unstubAllEnvs());
    vi.stubEnv("KELP_COORDINATOR", server);
    vi.stubEnv("KELP_COORDINATOR_TLS", path(ca));
    vi.stubEnv("KELP_KEY_FILE", path("key"));
  }

  test.each([
    ["other-ca.pem", "127.0.0.1", "is not from a trusted CA"],
    ["ca.pem", "localhost", "is for another host name or address"],
  ])("with %s at %s, Kelp reports that the certificate %s", async (ca, host, problem) => {
    useApache(ca, servers[0]?.replace("127.0.0.1", host));
    const { err } = await runInProcess(["status"]);
    expect(err).toMatch(/^kelp: cannot connect to \S+ rejected the server: [^\n]*\n$/);
    expect(err).toContain(`the certificate ${problem}`);
  });

  test("Kelp suggests TLS when Apache ZooKeeper closes a plaintext connection", async () => {
    const { err } = await runInProcess(["znode", "ls", "/", "--server", servers[0] ?? ""]);
    expect(err).toContain("It may require TLS");
  });

  test("a cluster with role credentials runs on Apache ZooKeeper", async () => {
    useApache("ca.pem");
    // On loopback the cluster key would use plaintext, which daemons with credentials refuse.
    vi.stubEnv("KELP_TLS", "always");
    const kelp = async (...args: string[]): Promise<string> => {
      const { out, err, exitCode } = await runInProcess(args);
      expect(exitCode, err).toBe(0);
      return out;
    };
    const startDaemon = async (role: string, ...args: string[]): Promise<string> => {
      const daemon = spawnKelp([...args, "--key-file", path(`${role}.key`)]);
      onTestFinished(() => daemon.kill());
      return await daemon.waitForLine(/listening on/);
    };
    await kelp("cluster", "init");
    await kelp("monitor", "ls");
    for (const role of ["monitor", "osd", "gateway"])
      await kelp("auth", "create", role, "--role", role, "--out", path(`${role}.key`));
    await kelp("config", "set", "controller", "pool-default-size", "1");
    await startDaemon("monitor", "controller", "--name", "a");
    await startDaemon("osd", "osd", "run", "--dir", path("osd"), "--host", "h");
    await kelp("pool", "create", "data", "--size", "1", "--yes");
    const line = await startDaemon("gateway", "gateway", "run", "--listen", "127.0.0.1:0");
    const { accessKey, secretKey } = JSON.parse(await kelp("user", "create", "alice", "--json"));
    vi.stubEnv("AWS_ACCESS_KEY_ID", accessKey);
    vi.stubEnv("AWS_SECRET_ACCESS_KEY", secretKey);
    const endpoint = ["--endpoint", /http:[^\s,]+/.exec(line)?.[0] ?? ""];
    const contents = "0123456789".repeat(20_000);
    writeFileSync(path("in"), contents);
    const makeBucket = () => runInProcess(["bucket", "create", ...endpoint, "s3://bucket"]);
    await expect.poll(makeBucket).toMatchObject({ exitCode: 0 });
    await kelp("s3", "cp", ...endpoint, path("in"), "s3://bucket/key");
    await kelp("s3", "cp", ...endpoint, "s3://bucket/key", path("out"));
    expect(readFileSync(path("out"), "utf8")).toBe(contents);

    const keyring = await openKeyring(path("osd.key"));
    const osd = openCoordinator({ ...REAL_MACHINE, coordinator: servers[0] ?? "", keyring });
    onTestFinished(() => osd.close());
    const attempts = [osd.getData(PATHS.user), osd.getChildren(PATHS.user)].map(outcomeOf);
    for (const znode of [PATHS.map, PATHS.config, CREDENTIALS_PATH]) {
      expect(await outcomeOf(osd.getData(znode))).toBe("OK");
      const changes = [
        osd.setData(znode, EMPTY_BYTES),
        osd.create(`${znode}/x`),
        osd.delete(znode),
      ];
      attempts.push(...changes.map(outcomeOf));
    }
    expect(new Set(await Promise.all(attempts))).toEqual(new Set(["NOAUTH"]));
    const remove = ["pool", "delete", "data", "data", "--yes"];
    const { err } = await runInProcess([...remove, "--key-file", path("osd.key")]);
    expect(err).toMatch(/osd credential "osd"/);
    expect(await kelp("pool", "ls")).toMatch(/(?:^|\s)data\s/);
  });
});
