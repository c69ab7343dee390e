/** Runs the services of a Compose file under podman, in the order of `depends_on`. */
import { parse } from "yaml";
import { assertDefined } from "../../cluster/base/assert.ts";
import type { NetHost } from "../harness/cluster/net-hosts.ts";
import { waitUntil } from "./checks.ts";
import { type Containers, run } from "./containers.ts";

interface Service {
  readonly image: string;
  readonly command: string;
  readonly environment: Readonly<Record<string, string>>;
  readonly volumes: readonly string[];
  readonly depends_on: Readonly<Record<string, { readonly condition: string }>>;
  readonly read_only: boolean;
  readonly cap_drop: readonly string[];
  readonly security_opt: readonly string[];
  readonly restart: string;
  /** `docker-compose config` turns a disabled check into ["NONE"]. */
  readonly healthcheck: { readonly test: string | readonly ["NONE"] };
}

/** Like `docker compose up --detach`. Returns each service's host. Volumes are kept between calls. */
export async function composeUp(
  containers: Containers,
  file = "deploy/compose/compose.yaml",
): Promise<Map<string, NetHost>> {
  // This validates the file, and resolves its anchors and relative paths.
  const text = await run(["docker-compose", `--file=${file}`, "config"]);
  const services: Record<string, Partial<Service>> = parse(text).services;
  const hosts = new Map<string, NetHost>();
  const jobHost = containers.addHost();
  const launches = new Map<string, Promise<void>>();
  const launch = async (name: string): Promise<void> => {
    const service = assertDefined(services[name], name);
    await Promise.all(Object.keys(service.depends_on ?? {}).map(launchOnce));
    const args = toPodmanArgs(service);
    if (service.restart === undefined)
      return await containers.complete({ name, host: jobHost, args });
    const host = containers.addHost();
    hosts.set(name, host);
    containers.setName(name, host);
    containers.start({ name, host, args });
    const check = service.healthcheck?.test;
    if (typeof check !== "string") return;
    const shell = containers.shellOf(name);
    const isHealthy = async () => (await shell(check).catch(() => undefined)) !== undefined;
    await waitUntil(`${name} is healthy`, isHealthy, containers.logs);
  };
  const launchOnce = (name: string): Promise<void> => {
    const launched = launches.get(name) ?? launch(name);
    launches.set(name, launched);
    return launched;
  };
  await Promise.all(Object.keys(services).map(launchOnce));
  return hosts;
}

function toPodmanArgs(service: Partial<Service>): string[] {
  const { environment = {}, volumes = [], cap_drop = [], security_opt = [] } = service;
  return [
    `--read-only=${service.read_only === true}`,
    ...Object.entries(environment).map(([name, value]) => `--env=${name}=${value}`),
    ...volumes.map((volume) => `--volume=${volume}`),
    ...cap_drop.map((capability) => `--cap-drop=${capability}`),
    ...security_opt.map((option) => `--security-opt=${option}`),
    assertDefined(service.image, "the image"),
    ...(service.command?.split(" ") ?? []),
  ];
}
