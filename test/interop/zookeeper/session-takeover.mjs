/**
 * node session-takeover.mjs DIRECTORY HOSTS [ID PASSWORD]: uses the C client from npm, which is
 * installed in DIRECTORY. Without credentials, it creates an ephemeral znode, prints its session's
 * credentials and waits for the session to end. With them, it resumes that session and closes it.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createRequire } from "node:module";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";

const [folder, hosts, id, password] = process.argv.slice(2);
const ZooKeeper = createRequire(join(folder, "package.json"))("zookeeper");
const { ZOO_EPHEMERAL, ZOO_EXPIRED_SESSION_STATE, ZOO_LOG_LEVEL_ERROR } = ZooKeeper.constants;

const client = new ZooKeeper({
  connect: hosts,
  timeout: 40_000,
  debug_level: ZOO_LOG_LEVEL_ERROR,
  client_id: id,
  client_password: password,
});
const [connected, closed] = [once(client, "connect"), once(client, "close")];
client.init({});
await connected;
if (id === undefined) {
  await client.create("/owned", "", ZOO_EPHEMERAL);
  process.stdout.write(`session ${client.client_id} ${client.client_password}\n`);
  const [, state] = await closed;
  assert.equal(state, ZOO_EXPIRED_SESSION_STATE);
} else {
  assert.equal((await client.exists("/owned", false)).ephemeralOwner, id);
  // Inside one of its own callbacks, the C client defers closeSession until after the close event.
  await setImmediate();
  client.close();
  await closed;
}
process.stdout.write("done\n", () => process.exit());
