/** Three Kafka brokers in ZooKeeper mode on three monitors, through failures of both. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { Daemon } from "../../harness/cluster/daemon.ts";
import { Ensemble } from "../../harness/cluster/ensemble.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { libraryPath } from "../../harness/java-libraries.ts";
import { startProgram } from "../zookeeper/interactive-process.ts";
import { withLibraries } from "./junit.ts";

const SCENARIO = join(import.meta.dirname, "KafkaScenario.java");
const STEP_TIMEOUT_MS = 300_000;
const JVM_OPTIONS = [
  ...["-Xmx400m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"],
  ...["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", libraryPath("kafka", "*")],
];

withLibraries("kafka")("Kafka", () => {
  test("keeps every record when monitors and its controller die", async ({ annotate }) => {
    const ensemble = await Ensemble.start({ size: 3 });
    onTestFinished(() => ensemble.close());
    const addresses = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
    const brokers = await Promise.all(
      addresses.map((address, index) => startBroker(ensemble, index + 1, address)),
    );
    const client = startProgram("java", [...JVM_OPTIONS, SCENARIO, addresses.join()]);
    const step = (name: string): Promise<string> => {
      client.send(name);
      return client.expectOutput(new RegExp(`^done ${name}$`, "m"), STEP_TIMEOUT_MS);
    };
    await step("produce");

    await (await ensemble.leader()).kill();
    await step("configure");
    await ensemble.start();

    const controller = await readController(ensemble);
    await assertDefined(brokers[controller - 1], "the controller").kill();
    await (await ensemble.leader()).kill();
    await step("two replicas");
    expect(await readController(ensemble)).not.toBe(controller);

    await startBroker(
      ensemble,
      controller,
      assertDefined(addresses[controller - 1], "its address"),
    );
    for (const member of ensemble.members) await member.kill();
    await ensemble.start();
    await step("three replicas");
    await step("delete");

    const summary = /sent (\d+), acknowledged (\d+), read (\d+)/.exec(await step("consume"));
    const [line, sent, acknowledged, read] = assertDefined(summary ?? undefined, "the summary");
    await annotate(line);
    expect({ acknowledged, read }).toEqual({ acknowledged: sent, read: sent });
  }, 1_200_000);
});

/** Reading this from the monitors also shows that the brokers use them. */
async function readController(ensemble: Ensemble): Promise<number> {
  const client = ensemble.client();
  await client.sync();
  const { data } = await client.getData("/kafka/controller");
  await ensemble.closeClients();
  return JSON.parse(Buffer.from(data).toString()).brokerid;
}

async function startBroker(ensemble: Ensemble, id: number, address: string): Promise<Daemon> {
  const directory = join(ensemble.directory, `broker${id}`);
  const settings = Object.entries({
    "broker.id": id,
    listeners: `PLAINTEXT://${address}`,
    "log.dirs": directory,
    "zookeeper.connect": `${ensemble.connectString}/kafka`,
    "zookeeper.connection.timeout.ms": 90_000,
    "min.insync.replicas": 2,
    "offsets.topic.num.partitions": 3,
    "transaction.state.log.num.partitions": 3,
    "log.cleaner.enable": false,
    "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
    "super.users": "User:ANONYMOUS",
  });
  const configFile = `${directory}.properties`;
  await writeFile(configFile, settings.map(([key, value]) => `${key}=${value}\n`).join(""));
  const broker = new Daemon(["java", ...JVM_OPTIONS, "kafka.Kafka", configFile]);
  onTestFinished(() => broker.kill());
  return broker;
}
