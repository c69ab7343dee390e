/** Calls the Kubernetes API with the service account of this pod. */
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { finished } from "node:stream/promises";
import { OperationError, usageError } from "../base/operation-error.ts";

const SERVICE_ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount";
const TIMEOUT_MS = 15_000;
/** etcd does not store larger objects by default. */
const MAX_RESPONSE_BYTES = 2 << 20;
const METADATA_ONLY = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1";
const POD_NAME_LABEL = "statefulset.kubernetes.io/pod-name";

export function requireApiServer() {
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port } = process.env;
  if (!host) throw usageError("KUBERNETES_SERVICE_HOST is not set; run this command in a pod");
  return { host, port };
}

/** Gets an object's metadata, after applying `patch` if there is one. */
async function requestObject(path: string, patch?: object): Promise<IncomingMessage> {
  // The kubelet replaces the token before it expires.
  const token = await readFile(`${SERVICE_ACCOUNT}/token`, "utf8");
  const outgoing = request({
    ...requireApiServer(),
    method: patch === undefined ? "GET" : "PATCH",
    path,
    ca: await readFile(`${SERVICE_ACCOUNT}/ca.crt`),
    headers: {
      accept: METADATA_ONLY,
      authorization: `Bearer ${token.trim()}`,
      ...(patch && { "content-type": "application/merge-patch+json" }),
    },
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  // An error after the response has started also ends the body, which reports it.
  outgoing.on("error", () => {}).end(JSON.stringify(patch));
  return (await once(outgoing, "response"))[0];
}

export interface ObjectName {
  readonly namespace: string;
  readonly name: string;
}

/** Makes an IP address the only endpoint of an EndpointSlice. */
export async function setEndpoint({ namespace, name }: ObjectName, address: string): Promise<void> {
  const path = `/apis/discovery.k8s.io/v1/namespaces/${namespace}/endpointslices/${name}`;
  // With externalTrafficPolicy: Local, a Node forwards only to the endpoints that name it.
  const { NODE_NAME: nodeName } = process.env;
  const endpoints = [{ addresses: [address], nodeName, conditions: { ready: true } }];
  await patchObject(path, { endpoints });
}

/** Limits the eviction of the named pods, or forbids that of all pods with the labels. */
export type DisruptionBudget =
  | { readonly pods: readonly string[]; readonly minAvailable: number }
  | { readonly labels: Readonly<Record<string, string>>; readonly minAvailable: "100%" };

export async function setDisruptionBudget(
  { namespace, name }: ObjectName,
  budget: DisruptionBudget,
): Promise<void> {
  const path = `/apis/policy/v1/namespaces/${namespace}/poddisruptionbudgets/${name}`;
  const requirements =
    "pods" in budget
      ? [[POD_NAME_LABEL, budget.pods] as const]
      : Object.entries(budget.labels).map(([key, value]) => [key, [value]] as const);
  const matchExpressions = requirements.map(([key, values]) => ({ key, operator: "In", values }));
  // An empty list is invalid, and an empty selector would match every pod.
  const isEmpty = matchExpressions.some(({ values }) => values.length === 0);
  // In a merge patch, null removes a field that someone else has set.
  const selector = isEmpty ? null : { matchExpressions, matchLabels: null };
  const { minAvailable } = budget;
  await patchObject(path, { spec: { selector, minAvailable, maxUnavailable: null } });
}

async function patchObject(path: string, patch: object): Promise<void> {
  const response = await requestObject(path, patch);
  await finished(response.resume());
  const { statusCode } = response;
  if (statusCode !== 200) throw new Error(`the API server responded with status ${statusCode}`);
}

/** Returns undefined if the Node does not have the label. */
export async function readNodeLabel(node: string, label: string): Promise<string | undefined> {
  requireApiServer();
  return await requestObject(`/api/v1/nodes/${encodeURIComponent(node)}`)
    .then((response) => parseNodeLabel(response, label))
    .catch((cause: Error) => {
      const message = `cannot read the Kubernetes Node "${node}": ${cause.message}`;
      throw new OperationError("FAILED", message, { cause });
    });
}

export async function parseNodeLabel(
  response: AsyncIterable<Buffer> & Pick<IncomingMessage, "statusCode">,
  label: string,
): Promise<string | undefined> {
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of response) {
    size += chunk.length;
    if (size > MAX_RESPONSE_BYTES) throw new Error("the response is too large (limit 2 MiB)");
    chunks.push(chunk);
  }
  const { statusCode } = response;
  if (statusCode === 403) throw new Error("forbidden; allow the service account to get nodes");
  if (statusCode !== 200) throw new Error(`the API server responded with status ${statusCode}`);
  const metadata = JSON.parse(Buffer.concat(chunks).toString())?.metadata;
  if (typeof metadata?.name !== "string") throw new Error("the response is not a Node");
  const value: unknown = metadata.labels?.[label];
  return typeof value === "string" && value !== "" ? value : undefined;
}
