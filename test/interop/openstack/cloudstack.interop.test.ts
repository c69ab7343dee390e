/**
 * Buckets through the Ceph provider of a real CloudStack management server. KELP_CLOUDSTACK is the
 * URL of its API, such as http://192.0.2.1:8080/client/api, where it has the initial password.
 * Kelp listens on the same IP address. CloudStack refuses loopback, so use a network namespace.
 */
import { randomUUID } from "node:crypto";
import { S3 } from "@aws-sdk/client-s3";
import { describe, expect, test } from "vitest";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { API_URL, logIn } from "./cloudstack-api.ts";

describe.skipIf(API_URL === "")("CloudStack (needs KELP_CLOUDSTACK)", () => {
  const address = URL.parse(API_URL)?.hostname ?? "";
  const options = `--monitors 1 --osds 1 --no-nbd --no-nfs --listen ${address}`;
  const cluster = useLocalCluster(...options.split(" "));
  const kelp = async (line: string) => JSON.parse(await cluster.kelp(...line.split(" "), "--json"));

  test("a tenant creates, shares, limits and deletes a bucket", async () => {
    const { endpoint } = cluster.info.s3;
    await kelp("user create cloudstack");
    const key = await kelp("user key create cloudstack --api --rgw-admin");
    const admin = await logIn("admin", "password");
    const addStore = (secretKey: string) =>
      admin("addObjectStoragePool", {
        name: `kelp-${randomUUID()}`,
        provider: "Ceph",
        url: endpoint,
        "details[0].key": "accesskey",
        "details[0].value": key.accessKey,
        "details[1].key": "secretkey",
        "details[1].value": secretKey,
      });
    await expect(addStore("wrong")).rejects.toThrow();
    const { objectstore: store } = await addStore(key.secretKey);

    const username = `tenant-${randomUUID()}`;
    const person = { email: "tenant@example.com", firstname: "A", lastname: "Tenant" };
    await admin("createAccount", { accounttype: "0", username, password: username, ...person });
    const tenant = await logIn(username, username);
    const name = "photos";
    const settings = { name, objectstorageid: store.id, quota: "1", versioning: "true" };
    await tenant("createBucket", { ...settings, policy: "Public" });
    const [bucket] = (await tenant("listBuckets")).bucket;
    await expect(tenant("createBucket", settings)).rejects.toThrow();
    expect(await kelp(`bucket info ${name}`)).toMatchObject({
      versioning: "enabled",
      settings: { quota: { bytesMax: 2 ** 30 } },
    });

    const credentials = { accessKeyId: bucket.accesskey, secretAccessKey: bucket.usersecretkey };
    const s3 = new S3({ endpoint, region: "us-east-1", forcePathStyle: true, credentials });
    for (const Body of ["old", "new"]) await s3.putObject({ Bucket: name, Key: "cat", Body });
    const download = () => fetch(`${bucket.url}/cat`);
    expect(await (await download()).text()).toBe("new");
    await tenant("updateBucket", { id: bucket.id, policy: "Private", quota: "2" });
    expect((await download()).status).toBe(403);
    expect((await kelp(`bucket info ${name}`)).settings.quota.bytesMax).toBe(2 ** 31);

    await tenant("deleteBucket", { id: bucket.id });
    expect((await s3.listBuckets()).Buckets ?? []).toEqual([]);
    await admin("deleteObjectStoragePool", { id: store.id });
  });
});
