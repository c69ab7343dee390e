/**
 * Runs the pods of one namespace under podman, in place of a kubelet. It supports only the fields
 * that the chart uses, and nothing is restarted: a container that fails also fails the test.
 */
import { chmodSync, chownSync, mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { assert, assertDefined } from "../../cluster/base/assert.ts";
import type { NetHost } from "../support/cluster/net-hosts.ts";
import { waitFor } from "../support/cluster/wait.ts";
import type { Containers } from "./containers.ts";
import type { ControlPlane } from "./control-plane.ts";

// biome-ignore lint/suspicious/noExplicitAny: the API server has validated these objects.
type Json = any;

const WAIT = { timeoutMs: 180_000, intervalMs: 500 };

export interface Cluster {
  readonly directory: string;
  readonly containers: Containers;
  readonly api: ControlPlane;
}

export class Pods {
  readonly #cluster: Cluster;
  readonly #namespace: string;
  readonly #hosts = new Map<string, NetHost>();
  #objects: Json[] = [];

  constructor(cluster: Cluster, namespace: string) {
    this.#cluster = cluster;
    this.#namespace = namespace;
  }

  /** Waits until the controllers have created `count` pods, and returns their names. */
  async load(count: number): Promise<string[]> {
    const load = async () => {
      const kinds = "pods,secrets,configmaps,services";
      this.#objects = await this.#cluster.api.list(this.#namespace, kinds);
      const names = this.#all("Pod").map(({ metadata }) => metadata.name);
      const hasCa = this.#all("ConfigMap").some(
        ({ metadata }) => metadata.name === "kube-root-ca.crt",
      );
      return names.length === count && hasCa && names;
    };
    return await waitFor(`${count} pods exist`, load, WAIT);
  }

  #all(kind: string): Json[] {
    return this.#objects.filter((object) => object.kind === kind);
  }

  find(kind: string, name: string): Json {
    const found = this.#all(kind).find(({ metadata }) => metadata.name === name);
    return assertDefined(found, `${kind} ${name}`);
  }

  hostOf(name: string): NetHost {
    return assertDefined(this.#hosts.get(name), `the host of ${name}`);
  }

  /** Runs the init containers and starts the main one. Each start has a new address by default. */
  async start(
    name: string,
    node: string,
    host = this.#cluster.containers.addHost(),
  ): Promise<void> {
    const { containers } = this.#cluster;
    const pod = this.find("Pod", name);
    const { spec } = pod;
    this.#hosts.set(name, host);
    if (spec.subdomain !== undefined && this.#publishesNames(spec.subdomain)) {
      const domain = `${spec.subdomain}.${this.#namespace}.svc.cluster.local`;
      containers.setName(`${spec.hostname}.${domain}`, host);
    }
    const volumes = new Map<string, string>();
    for (const volume of spec.volumes) volumes.set(volume.name, await this.#mount(spec, volume));
    const fields = { "status.podIP": host.address, "spec.nodeName": node };
    const toContainer = (container: Json) => ({
      name: container === spec.containers[0] ? name : `${name}-${container.name}`,
      host,
      args: this.#toPodmanArgs(pod, container, volumes, fields),
    });
    for (const init of spec.initContainers ?? []) await containers.complete(toContainer(init));
    containers.start(toContainer(spec.containers[0]));
  }

  #publishesNames(serviceName: string): boolean {
    return this.#all("Service").some(
      ({ metadata, spec }) =>
        metadata.name === serviceName && spec.clusterIP === "None" && spec.publishNotReadyAddresses,
    );
  }

  /** Returns a directory with the owners and modes that a kubelet would give it. */
  async #mount(spec: Json, volume: Json): Promise<string> {
    const { secret, configMap, projected, persistentVolumeClaim: claim } = volume;
    const { fsGroup } = spec.securityContext;
    const prefix = join(this.#cluster.directory, `${this.#namespace}-`);
    const directory = claim === undefined ? mkdtempSync(prefix) : prefix + claim.claimName;
    mkdirSync(directory, { recursive: true });
    chownSync(directory, 0, fsGroup);
    chmodSync(directory, 0o2775);
    const { defaultMode } = secret ?? configMap ?? projected ?? {};
    const write = (name: string, data: string | Buffer) =>
      writeFileSync(join(directory, name), data, { mode: defaultMode | 0o440 });
    for (const source of projected?.sources ?? [volume]) {
      if (source.secret !== undefined) {
        for (const [name, data] of Object.entries<string>(
          this.find("Secret", secret.secretName).data,
        ))
          write(name, Buffer.from(data, "base64"));
      } else if (source.configMap !== undefined) {
        for (const [name, data] of Object.entries<string>(
          this.find("ConfigMap", source.configMap.name).data,
        ))
          write(name, data);
      } else if (source.serviceAccountToken !== undefined) {
        const args = ["create", "token", spec.serviceAccountName, "-n", this.#namespace];
        write(source.serviceAccountToken.path, await this.#cluster.api.kubectl(...args));
      }
    }
    return directory;
  }

  #toPodmanArgs(
    { metadata, spec }: Json,
    container: Json,
    volumes: ReadonlyMap<string, string>,
    fields: Readonly<Record<string, string>>,
  ): string[] {
    const { host, port } = this.#cluster.api;
    const env = new Map([
      ["KUBERNETES_SERVICE_HOST", host],
      ["KUBERNETES_SERVICE_PORT", `${port}`],
    ]);
    for (const {
      name,
      value,
      valueFrom: { fieldRef, configMapKeyRef: entry } = {} as Json,
    } of container.env) {
      const label = /^metadata\.labels\['(.*)'\]$/.exec(fieldRef?.fieldPath)?.[1];
      const field = label === undefined ? fields[fieldRef?.fieldPath] : metadata.labels[label];
      const stored = entry && this.find("ConfigMap", entry.name).data[entry.key];
      env.set(name, assertDefined(value ?? field ?? stored, name));
    }
    const expand = (arg: string) =>
      arg.replaceAll(/\$\((\w+)\)/g, (reference, name) => env.get(name) ?? reference);
    const { runAsUser, runAsGroup, fsGroup } = spec.securityContext;
    const { readOnlyRootFilesystem, allowPrivilegeEscalation, capabilities } =
      container.securityContext;
    assert(container.command === undefined, "containers use the image's entry point");
    return [
      `--hostname=${spec.hostname ?? metadata.name}`,
      `--user=${runAsUser}:${runAsGroup}`,
      `--group-add=${fsGroup}`,
      `--read-only=${readOnlyRootFilesystem}`,
      `--cap-drop=${capabilities.drop.join()}`,
      ...(allowPrivilegeEscalation ? [] : ["--security-opt=no-new-privileges"]),
      ...[...env].map(([name, value]) => `--env=${name}=${value}`),
      ...container.volumeMounts.map(
        ({ name, mountPath, readOnly }: Json) =>
          `--volume=${volumes.get(name)}:${mountPath}:${readOnly ? "ro" : "rw"}`,
      ),
      container.image,
      ...container.args.map(expand),
    ];
  }

  /** Returns the HTTP status of one of the pod's probes, or undefined if there is no response. */
  probe(name: string, kind: "startup" | "liveness" | "readiness"): Promise<number | undefined> {
    const { port, path } = this.find("Pod", name).spec.containers[0][`${kind}Probe`].httpGet;
    return fetchStatus(`http://${this.#addressOf(name, port)}${path}`);
  }

  async waitUntilReady(...names: string[]): Promise<void> {
    const options = { ...WAIT, details: this.#cluster.containers.logs };
    for (const name of names) {
      for (const kind of ["startup", "liveness", "readiness"] as const) {
        const passes = async () => (await this.probe(name, kind)) === 200;
        await waitFor(`the ${kind} probe of ${name} passes`, passes, options);
      }
    }
  }

  /** Returns the address of the first pod behind a Service. */
  endpointOf(serviceName: string): string {
    const { selector, ports } = this.find("Service", serviceName).spec;
    const pod = this.#all("Pod").find(({ metadata }) =>
      Object.entries(selector).every(([label, value]) => metadata.labels[label] === value),
    );
    return this.#addressOf(pod.metadata.name, ports[0].targetPort);
  }

  #addressOf(name: string, port: string | number): string {
    const { ports } = this.find("Pod", name).spec.containers[0];
    const number = ports.find((each: Json) => each.name === port)?.containerPort ?? port;
    return `${this.hostOf(name).address}:${number}`;
  }
}

export async function fetchStatus(url: string): Promise<number | undefined> {
  const response = await fetch(url, { signal: AbortSignal.timeout(30_000) }).catch(() => undefined);
  await response?.body?.cancel();
  return response?.status;
}
