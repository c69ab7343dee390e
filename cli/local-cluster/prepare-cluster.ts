/** What stands in the tree before anybody uses the cluster: the cluster itself, its settings, and a user with a key. */
import { randomBytes } from "node:crypto";
import { listCentral, setCentral } from "../../cluster/coordination/central-config.ts";
import { initCluster } from "../../cluster/coordination/cluster-node.ts";
import { treeIdentity } from "../../cluster/coordination/identity.ts";
import type { ZooKeeperClient } from "../../cluster/zookeeper/client/client.ts";
import { keyPair } from "../../gateway/users/key-pair.ts";
import { newUser, type User, UserError, type UserKey } from "../../gateway/users/user.ts";
import { UserSeal } from "../../gateway/users/user-seal.ts";
import { UserStore } from "../../gateway/users/user-store.ts";
import { controllerConfig } from "../../monitor/controller/daemon/controller-config.ts";
import { osdConfig } from "../../osd/daemon/osd-config.ts";

const USER = "default";
const COPIES = 3;

const TABLES = { controller: controllerConfig, osd: osdConfig };

export interface InitialSetting {
  readonly who: keyof typeof TABLES;
  readonly name: string;
  readonly text: string;
}

/**
 * Somebody watches: data of an OSD that is gone moves soon, not after ten minutes, and gets on beside clients that keep the machine
 * busy. Of four OSDs one may go by itself, as `min-in-ratio` has it anyway. Copies that have no host to be on would keep all PGs from
 * being clean.
 */
function settingsFor(hostCount: number): readonly InitialSetting[] {
  const size = { who: "controller", name: "pool-default-size", text: `${hostCount}` } as const;
  return [
    { who: "controller", name: "down-out-interval", text: "20s" },
    { who: "osd", name: "recovery-bandwidth-min", text: "16MiB" },
    ...(hostCount < COPIES ? [size] : []),
  ];
}

export interface Preparation {
  /** Of the cluster, if it is new. */
  readonly id: string;
  readonly key: Uint8Array;
  readonly hostCount: number;
  /** Besides those that any cluster on one machine has. */
  readonly settings?: readonly InitialSetting[];
}

/** Resolves with the default user's key. What is there already stays as it is. */
export async function prepareCluster(
  client: ZooKeeperClient,
  { id, key, hostCount, settings = [] }: Preparation,
): Promise<UserKey> {
  const { acl } = treeIdentity(key);
  await initCluster(client, { id, wallMs: Date.now(), acl });
  const users = new UserStore({ client, seal: new UserSeal(key), randomBytes });
  const user = await defaultUser(users);
  // The user is made last: where there is none, an attempt before this one may have ended before the settings.
  if (user === undefined) await makeSettings(client, [...settingsFor(hostCount), ...settings]);
  return await keyOf(users, user);
}

async function makeSettings(
  client: ZooKeeperClient,
  settings: readonly InitialSetting[],
): Promise<void> {
  const known = await listCentral(client);
  for (const setting of settings) {
    const isKnown = known.some(({ who, name }) => who === setting.who && name === setting.name);
    if (!isKnown) await setCentral(client, TABLES, setting);
  }
}

async function defaultUser(users: UserStore): Promise<User | undefined> {
  try {
    return await users.get(USER);
  } catch (error) {
    if (error instanceof UserError && error.code === "NOT_FOUND") return undefined;
    throw error;
  }
}

async function keyOf(users: UserStore, found: User | undefined): Promise<UserKey> {
  const [known] = found?.keys ?? [];
  if (known !== undefined) return known;
  const key = keyPair({ createdMs: Date.now(), randomBytes });
  if (found !== undefined) await users.update(USER, (user) => ({ ...user, keys: [key] }));
  else
    await users.create(
      newUser({ name: USER, isAdmin: true, keys: [key], createdMs: key.createdMs }),
      // The default user always stands for the owner of the cluster directory.
      { reuseId: true },
    );
  return key;
}
