/** A tree with the cases that an export and import must preserve, and a way to compare trees. */

import { parseAcl } from "../../../../cli/commands/znode/format.ts";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import type { ZooKeeperClient } from "../../../../cluster/zookeeper/client/client.ts";
import { formatAcl } from "../../../../cluster/zookeeper/protocol/acl.ts";

export const OWNER = "ann:secret";
/** The persistent znodes of the sample tree. */
export const SAMPLE_ZNODES = 14;
/** The number of the only item that is left in the queue. */
export const LAST_ITEM = 1_500;

/** Authenticates the client as OWNER. The tree has two ephemeral znodes of this client. */
export async function createSampleTree(client: ZooKeeperClient, root: string): Promise<void> {
  await client.addAuth("digest", OWNER);
  const create = (path: string, data: Uint8Array | null = utf8(path)) =>
    client.create(root + path, data);
  const restrict = (path: string, acl: string) => client.setAcl(root + path, parseAcl(acl));
  await Promise.all([
    create(""),
    create("/null", null),
    create("/empty", new Uint8Array(0)),
    create(
      "/binäry",
      Uint8Array.from({ length: 256 }, (_, index) => index),
    ),
    ...["/read-only", "/read-only/a", "/read-only/a/b"].map((path) => create(path)),
    ...["/private", "/private/key", "/queue", "/dated"].map((path) => create(path)),
    create("/dated/backup-1700000000"),
    client.create(`${root}/container`, null, { mode: "CONTAINER" }),
    client.create(`${root}/session`, null, { mode: "EPHEMERAL" }),
    client.create(`${root}/lock`, null, { mode: "EPHEMERAL", acl: parseAcl("world:anyone:r") }),
  ]);
  const createItem = () => client.create(`${root}/queue/item-`, null, SEQUENTIAL);
  await consumeNumbers(client, `${root}/queue`, LAST_ITEM);
  await createItem();
  await consumeNumbers(client, `${root}/queue`, 9);
  await restrict("/read-only", "world:anyone:r");
  await restrict("/read-only/a", "world:anyone:r,ip:10.0.0.0/8:cdrwa");
  await restrict("/private", "auth::ra");
  await restrict("/private/key", "auth::cdrwa");
  await restrict("/queue", "auth::cra");
}

export const SEQUENTIAL = { mode: "PERSISTENT_SEQUENTIAL" } as const;

async function consumeNumbers(client: ZooKeeperClient, parent: string, count: number) {
  const transaction = client.transaction();
  for (let index = 0; index < count; index++) {
    transaction.create(`${parent}/x`).delete(`${parent}/x`);
  }
  await transaction.commit();
}

/** Describes the data and ACL of each persistent znode, by its path below `root`. */
export async function describeTree(
  client: ZooKeeperClient,
  root: string,
): Promise<Record<string, string>> {
  const paths = await listPersistent(client, root);
  const entries = paths.map(async (path) => {
    const [{ data }, { acl }] = await Promise.all([
      client.getNullableData(path),
      client.getAcl(path),
    ]);
    const hex = data === null ? "null" : Buffer.from(data).toString("hex");
    return [path.slice(root.length), `${hex} ${acl.map(formatAcl)}`];
  });
  return Object.fromEntries(await Promise.all(entries));
}

async function listPersistent(client: ZooKeeperClient, path: string): Promise<string[]> {
  if ((await client.exists(path))?.ephemeralOwner !== 0n) return [];
  const { children } = await client.getChildren(path);
  const below = await Promise.all(
    children.map((name) => listPersistent(client, `${path}/${name}`)),
  );
  return [path, ...below.flat()];
}
