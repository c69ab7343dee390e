import type { Mutant } from "../mutant.ts";

const test = "test/admin/cluster/endpoint.test.ts";

export const ENDPOINT_MUTANTS: readonly Mutant[] = [
  {
    name: "endpoint/key-in-chain",
    invariant: "S12: private keys are stored only encrypted.",
    file: "cluster/coordination/endpoint-certificates.ts",
    find: 'selectPemBlocks(texts.cert, "CERTIFICATE")',
    replace: "texts.cert",
    killedBy: { test, title: "only gateways can decrypt" },
  },
  {
    name: "endpoint/writable-by-gateways",
    invariant: "S12: only the cluster key changes the endpoint.",
    file: "cluster/coordination/identity.ts",
    find: "[ENDPOINT_PATH, { reader: READ }]",
    replace: "[ENDPOINT_PATH, { reader: READ, gateway: MODIFY }]",
    killedBy: { test, title: "only gateways can decrypt" },
  },
  {
    name: "endpoint/certificate-with-principal",
    invariant: "S12: the endpoint's certificate is not a credential.",
    file: "cluster/auth/authority.ts",
    find: "leafFields(request))",
    replace: 'leafFields(request, { role: "monitor", name: "a", pools: [], isSelfIssued: true }))',
    killedBy: { test, title: "no daemon accepts" },
  },
  {
    name: "endpoint/any-name",
    invariant: "S12: a renewal must cover the name.",
    file: "cluster/coordination/endpoint-certificates.ts",
    find: "if (coversHost(leaf, name)) return pem;",
    replace: "if (name) return pem;",
    killedBy: { test, title: "after a bad renewal" },
  },
  {
    name: "endpoint/plain-from-anyone",
    invariant: "S12: only a proxy may skip TLS.",
    file: "gateway/http/https.ts",
    find: 'isInRanges(socket.remoteAddress ?? "", endpoint?.listProxies())',
    replace: "endpoint?.listProxies().length",
    killedBy: { test, title: "plain HTTP only from" },
  },
  {
    name: "endpoint/dashboard-on-bucket-origin",
    invariant: "S12: the dashboard shares no origin with a bucket.",
    file: "admin/cluster/endpoint.ts",
    find: ".endsWith(s3UrlOf",
    replace: ".startsWith(s3UrlOf",
    killedBy: { test, title: "bad input changes nothing" },
  },
  {
    name: "endpoint/redirectable-path",
    invariant: "S12: the user kelp cannot choose what root reads.",
    file: "agent/host/certificate-reader.ts",
    find: "owner === uid",
    replace: "false",
    killedBy: { test, title: "no root reader" },
  },
  {
    name: "endpoint/relayed-script",
    invariant: "A21: a stored script cannot load in the dashboard's origin.",
    file: "admin/api/s3-relay.ts",
    find: 'MEDIA_TYPE.exec(type)?.[0] ?? "application/octet-stream"',
    replace: "MEDIA_TYPE.exec(type)?.[0] ?? type",
    killedBy: { test: "test/admin/api/s3-relay.process.test.ts", title: "as an inert attachment" },
  },
  {
    name: "endpoint/relay-as-client",
    invariant: "A21: policies see the browser's address.",
    file: "gateway/http/dashboard-access.ts",
    find: "{ ...original, headers }",
    replace: "{ ...original, headers, remoteAddress: request.remoteAddress }",
    killedBy: { test: "test/admin/api/s3-relay.process.test.ts", title: "policies see" },
  },
];
