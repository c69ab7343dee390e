import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { ClientPortTlsPolicy, isExemptHost } from "../../../monitor/daemon/client-tls.ts";
import { TreeFixture } from "../tree/tree-fixture.ts";

test("S7: only loopback and anonymous-clients connect without a certificate", () => {
  const fixture = new TreeFixture();
  const client = fixture.connect();
  const policy = new ClientPortTlsPolicy(new Keyring(randomBytes(32)), (host) =>
    isExemptHost(host, fixture.tree, "", 1),
  );
  const hosts = ["::ffff:127.0.0.1", "10.0.0.1", "192.0.2.1"];
  const expectAdmitted = (count: number) => {
    const admits = (host: string) =>
      typeof policy.admit({ host, certificate: undefined, error: undefined }) !== "string";
    expect(hosts.filter(admits)).toEqual(hosts.slice(0, count));
    expect(hosts.filter((host) => policy.allowsPlaintext(host))).toEqual(hosts.slice(0, count));
  };
  const set = (who: string, text: string) => {
    fixture.create(client, `/kelp/config/${who}`);
    fixture.create(client, `/kelp/config/${who}/anonymous-clients`, { data: Buffer.from(text) });
  };
  expectAdmitted(1);
  for (const path of ["/kelp", "/kelp/config"]) fixture.create(client, path);
  set("monitor", "10.0.0.0/8");
  expectAdmitted(2);
  set("monitor.1", "damaged");
  expectAdmitted(1);
});
