/** A Kubernetes cluster on the test's network. This process can reach its pods and Services. */
import { execFileSync } from "node:child_process";
import { mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import { buildChart, buildTarball, readBuiltVersion } from "../../deploy/package/packages.ts";
import type { NetHost } from "../harness/cluster/net-hosts.ts";
import { type Containers, run } from "./containers.ts";
import { ControlPlane } from "./control-plane.ts";
import { Node, type NodeOptions } from "./node.ts";

/** Each Node has a /27 in the lower half of one /24. Services have the upper half. */
const MAX_NODES = 4;

function packageChart(directory: string): string {
  execFileSync("tar", ["-xzf", buildTarball(directory), "-C", directory]);
  return buildChart(join(directory, "package"), directory);
}

export class Kubernetes {
  readonly api: ControlPlane;
  /** The path of the chart, as `npm run package` builds it. */
  readonly chart: string;
  /** The chart's default image tag. The Nodes have Kelp's image under no other. */
  readonly #version = readBuiltVersion();
  readonly #directory: string;
  readonly #containers: Containers;
  readonly #apiHost: NetHost;
  readonly #hosts: NetHost[] = [];
  readonly #addresses: string[] = [];
  readonly #subnet: string;
  readonly #nodes: Node[] = [];

  constructor(directory: string, containers: Containers) {
    this.#directory = join(directory, "kubernetes");
    mkdirSync(this.#directory);
    this.chart = packageChart(directory);
    this.#containers = containers;
    this.#apiHost = containers.addHost();
    this.#subnet = `198.19.${this.#apiHost.address.split(".")[2]}`;
    this.api = new ControlPlane(this.#directory, this.#apiHost);
  }

  /**
   * Starts node0, node1 and so on, with the images kelp, busybox and `images`. The caller starts
   * the remaining Nodes, at `guestAddresses`.
   */
  async start(
    nodeCount: number,
    images: string[] = [],
    guestAddresses: string[] = [],
  ): Promise<void> {
    const hosts = Array.from({ length: nodeCount }, () => this.#containers.addHost());
    this.#hosts.push(...hosts);
    this.#addresses.push(...hosts.map(({ address }) => address), ...guestAddresses);
    assert(this.#addresses.length <= MAX_NODES, "every Node has a pod network");
    const names = ["kelp", "busybox", ...images];
    const archiveOf = (name: string) => join(this.#directory, `${name}.tar`);
    const saveImages = async () => {
      await this.#containers.buildProgramImage("/bin/busybox", "sleep", "inf");
      for (const name of names) {
        const tag = name === "kelp" ? this.#version : "latest";
        await this.#containers.saveImage(name, tag, archiveOf(name));
      }
    };
    await Promise.all([this.api.start(`${this.#subnet}.128/25`), saveImages()]);
    await run(["sh", "-ec", this.routesFor()]);
    await this.addRoutes(this.#apiHost);
    for (const host of hosts) await this.addRoutes(host);
    await Promise.all(hosts.map((_, index) => this.startNode(index)));
    for (const name of names) rmSync(archiveOf(name));
  }

  hostOf(index: number): NetHost {
    return assertDefined(this.#hosts[index], `node${index}`);
  }

  async startNode(index: number): Promise<void> {
    this.hostOf(index).reconnect();
    const node = new Node(this.hostOf(index), this.optionsOf(index));
    this.#nodes[index] = node;
    const options = { timeoutMs: 300_000, intervalMs: 2_000 };
    await node.daemon.until("the Node is ready", () => this.isReady(index), options);
  }

  /** Kills the Node's processes. As after a power cut, their peers get no resets. */
  async killNode(index: number): Promise<void> {
    this.hostOf(index).disconnect();
    await this.#nodes[index]?.stop();
  }

  async isReady(index: number): Promise<boolean> {
    const output = await this.api.kubectl("get", `node/node${index}`, "--ignore-not-found");
    return output.includes(" Ready");
  }

  optionsOf(index: number): NodeOptions {
    return {
      name: `node${index}`,
      address: assertDefined(this.#addresses[index], `node${index}`),
      directory: join(this.#directory, `node${index}`),
      podCidr: `${this.#subnet}.${32 * index}/27`,
      clusterCidr: `${this.#subnet}.0/25`,
      dnsAddress: this.#apiHost.address,
    };
  }

  /** Returns the commands that let a host reach pods and Services. */
  routesFor(ownAddress?: string): string {
    const nodes = this.#addresses.map((_, index) => this.optionsOf(index));
    const others = nodes.filter(({ address }) => address !== ownAddress);
    const services = `${this.#subnet}.128/25 via ${others[0]?.address ?? this.#apiHost.address}`;
    const routes = [services, ...others.map(({ podCidr, address }) => `${podCidr} via ${address}`)];
    return routes.map((route) => `ip route add ${route}`).join("; ");
  }

  async addRoutes({ namespace, address }: NetHost): Promise<void> {
    await run(["ip", "netns", "exec", namespace, "sh", "-ec", this.routesFor(address)]);
  }

  async stop(): Promise<void> {
    await Promise.all([this.api.stop(), ...this.#nodes.map((node) => node.stop())]);
  }
}
