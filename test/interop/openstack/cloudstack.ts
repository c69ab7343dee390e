/** An imitation of the requests of CloudStack's S3 and Swift image stores, as read from its source. */
import { createHmac, hash, randomUUID } from "node:crypto";
import { createReadStream } from "node:fs";
import { readFile } from "node:fs/promises";
import {
  CreateBucketCommand,
  DeleteObjectCommand,
  GetObjectCommand,
  ListObjectsCommand,
  PutObjectCommand,
  S3Client,
} from "@aws-sdk/client-s3";
import { Upload } from "@aws-sdk/lib-storage";
import { getSignedUrl } from "@aws-sdk/s3-request-presigner";
import { expect } from "vitest";
import type { S3Cluster } from "../s3/s3-cluster.ts";

const PROPERTIES = Buffer.from("uniquename=201-2-centos\nfilename=centos.qcow2\n");
const SEGMENT_SIZE = 8_000_000;
/** CloudStack's default for extract.url.expiration.interval. */
const LINK_SECONDS = 14_400;

export async function replaySwiftRequests(cluster: S3Cluster, account: string): Promise<void> {
  const { accessKey, secretKey } = cluster.access;
  const login = await fetch(`${cluster.endpoint}/auth/v1.0`, {
    headers: { "X-Auth-User": `${account}:${accessKey}`, "X-Auth-Key": secretKey },
  });
  const token = { "X-Auth-Token": `${login.headers.get("x-storage-token")}` };
  const send = async (status: number, request: string, headers = {}, body?: Uint8Array) => {
    const [method = "", path = ""] = request.split(" ");
    const url = `${login.headers.get("x-storage-url")}${path}`;
    const init = { method, headers: { ...token, ...headers }, body: body ?? null };
    const response = await fetch(url, init);
    expect(response.status, request).toBe(status);
    return response;
  };
  const list = async (container: string, query = ""): Promise<string[]> => {
    const response = await send(200, `GET /${container}?format=json${query}`);
    return JSON.parse(await response.text()).map(({ name }: { name: string }) => name);
  };

  // swift upload -S: a dynamic large object.
  const image = await readFile(cluster.big);
  const mtime = { "x-object-meta-mtime": "1700000000.25" };
  const prefix = `centos.qcow2/1700000000.25/${image.length}/`;
  await send(201, "PUT /T-201");
  await send(201, "PUT /T-201_segments");
  await send(404, "HEAD /T-201/centos.qcow2");
  for (let index = 0; index * SEGMENT_SIZE < image.length; index++) {
    const segment = image.subarray(index * SEGMENT_SIZE, (index + 1) * SEGMENT_SIZE);
    await send(201, `PUT /T-201_segments/${prefix}${`${index}`.padStart(8, "0")}`, {}, segment);
  }
  const manifest = { "x-object-manifest": `T-201_segments/${prefix}` };
  await send(201, "PUT /T-201/centos.qcow2", { ...mtime, ...manifest });

  // swift upload
  await send(202, "PUT /T-201");
  await send(201, "PUT /T-201/template.properties", mtime, PROPERTIES);

  // swift list repeats each listing until it is empty.
  expect(await list("")).toContain("T-201");
  expect(await list("T-201", "&prefix=template.properties")).toEqual(["template.properties"]);
  expect(await list("T-201", "&marker=template.properties")).toEqual([]);

  // swift download needs a content type, and compares the ETag unless the object is a manifest.
  const properties = await send(200, "GET /T-201/template.properties");
  expect(await properties.text()).toBe(PROPERTIES.toString());
  expect(properties.headers.get("etag")).toBe(hash("md5", PROPERTIES));
  expect(properties.headers.has("content-type")).toBe(true);
  const download = await send(200, "GET /T-201/centos.qcow2");
  expect(Object.fromEntries(download.headers)).toMatchObject({ ...mtime, ...manifest });
  await cluster.expectBig(await download.arrayBuffer());

  // A download link has a new key, and a path that CloudStack builds from the account's name.
  const key = randomUUID();
  await send(204, "POST", { "X-Account-Meta-Temp-URL-Key": key });
  const path = `/v1/AUTH_${account}/T-201/centos.qcow2`;
  const expires = Math.floor(Date.now() / 1_000) + LINK_SECONDS;
  const signature = createHmac("sha1", key).update(`GET\n${expires}\n${path}`).digest("hex");
  const query = `temp_url_sig=${signature}&temp_url_expires=${expires}`;
  await cluster.expectBig(await (await fetch(`${cluster.endpoint}${path}?${query}`)).arrayBuffer());

  // swift delete
  const head = await send(200, "HEAD /T-201/centos.qcow2");
  expect(Object.fromEntries(head.headers)).toMatchObject(manifest);
  await send(204, "DELETE /T-201/centos.qcow2");
  for (const name of await list("T-201_segments", `&prefix=${prefix}`)) {
    await send(204, `DELETE /T-201_segments/${name}`);
  }
  await send(204, "DELETE /T-201/template.properties");
  await send(204, "DELETE /T-201");
  await send(204, "DELETE /T-201_segments");
}

export async function replayS3Requests(cluster: S3Cluster): Promise<void> {
  const client = new S3Client({
    endpoint: cluster.endpoint,
    region: "us-east-1",
    forcePathStyle: true,
    credentials: {
      accessKeyId: cluster.access.accessKey,
      secretAccessKey: cluster.access.secretKey,
    },
    // Version 1 of the SDK for Java does not send x-amz-checksum headers.
    requestChecksumCalculation: "WHEN_REQUIRED",
    responseChecksumValidation: "WHEN_REQUIRED",
  });
  const Bucket = "secondary";
  const directory = "template/tmpl/2/201";
  const image = { Bucket, Key: `${directory}/201-2-centos/centos.qcow2` };
  const properties = { Bucket, Key: `${directory}/template.properties` };
  const list = async () => {
    const { Contents = [] } = await client.send(
      new ListObjectsCommand({ Bucket, Prefix: directory }),
    );
    return Contents.map(({ Key }) => Key);
  };
  await client.send(new CreateBucketCommand({ Bucket }));

  const Body = createReadStream(cluster.big);
  await new Upload({
    client,
    params: { ...image, Body, StorageClass: "REDUCED_REDUNDANCY" },
  }).done();
  await client.send(new PutObjectCommand({ ...properties, Body: PROPERTIES }));
  expect(await list()).toEqual([image.Key, properties.Key]);

  // The SDK for Java compares the ETag with the MD5 of an object that was not uploaded in parts.
  const download = await client.send(new GetObjectCommand(properties));
  expect(download.ETag).toBe(`"${hash("md5", PROPERTIES)}"`);
  expect(await download.Body?.transformToString()).toBe(PROPERTIES.toString());
  const link = await getSignedUrl(client, new GetObjectCommand(image), { expiresIn: LINK_SECONDS });
  await cluster.expectBig(await (await fetch(link)).arrayBuffer());

  // CloudStack also deletes the directory's own key, which does not exist.
  for (const Key of [...(await list()), directory]) {
    await client.send(new DeleteObjectCommand({ Bucket, Key }));
  }
  expect(await list()).toEqual([]);
}
