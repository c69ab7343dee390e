/**
 * The `ssl.*` keys of zoo.cfg, which configure secureClientPort. A key that Kelp does not implement
 * is an error, unless ignoring it is known to leave the port at least as strict as the file asks.
 */
import { formatPosition, type ZooCfgEntry } from "./properties.ts";

const CLIENT_AUTH_MODES = ["none", "want", "need"] as const;

export interface SslSettings {
  /** A PEM file with the private key and certificate chain. Defaults to a cluster certificate. */
  readonly keyStore: string | undefined;
  /** A PEM file with the CAs of third-party clients. */
  readonly trustStore: string | undefined;
  readonly clientAuth: (typeof CLIENT_AUTH_MODES)[number];
}

/** The `ssl.*` entries by key, and the lists that collect errors and warnings. */
export interface SslEntries {
  readonly sslEntries: ReadonlyMap<string, ZooCfgEntry>;
  readonly problems: string[];
  readonly warnings: string[];
}

const IMPLEMENTED_KEYS = /^ssl\.(?:clientAuth|(?:key|trust)Store\.(?:location|type))$/;
const PROTOCOL_KEYS = ["ssl.protocol", "ssl.enabledProtocols"];
const PROTOCOLS = "Kelp always accepts TLS 1.2 and 1.3";
const IGNORED_PREFIXES: readonly (readonly [start: string, reason: string])[] = [
  ["ssl.quorum.", "peers use certificates from the cluster's CA"],
  ["ssl.keyStore.password", "the PEM key must be unencrypted"],
  ["ssl.trustStore.password", "a PEM trust store has no password"],
  ["ssl.hostnameVerification", "as in ZooKeeper, the host names of clients are not verified"],
  ["ssl.handshakeDetectionTimeoutMillis", "a handshake counts towards the connect timeout"],
];
const TYPES_BY_EXTENSION = new Map([
  ["jks", "JKS"],
  ["p12", "PKCS12"],
  ["pfx", "PKCS12"],
  ["bcfks", "BCFKS"],
]);

export function ignoreSslSettings({ sslEntries, warnings }: SslEntries): void {
  for (const { position, key } of sslEntries.values()) {
    warnings.push(`${formatPosition(position)}: ${key} is ignored: secureClientPort is not set`);
  }
}

export function readSslSettings(
  state: SslEntries,
  { path, hasClusterKey }: { readonly path: string; readonly hasClusterKey: boolean },
): SslSettings {
  for (const [key, entry] of state.sslEntries) {
    if (!IMPLEMENTED_KEYS.test(key)) reportUnimplemented(state, key, entry);
  }
  const keyStore = readStore(state, "keyStore");
  const trustStore = readStore(state, "trustStore");
  const clientAuth = readClientAuth(state);
  if (!hasClusterKey && keyStore === undefined) {
    state.problems.push(
      `${path}: secureClientPort has no certificate; set ssl.keyStore.location or kelp.clusterKeyFile`,
    );
  } else if (!hasClusterKey && trustStore === undefined && clientAuth !== "none") {
    state.problems.push(
      `${path}: secureClientPort trusts no CA; set ssl.trustStore.location or ssl.clientAuth=none`,
    );
  }
  return { keyStore, trustStore, clientAuth };
}

function reportUnimplemented(state: SslEntries, key: string, entry: ZooCfgEntry): void {
  const subject = `${formatPosition(entry.position)}: ${entry.key}`;
  const reason = findIgnoreReason(key, entry.value);
  if (reason !== undefined) {
    state.warnings.push(`${subject} is ignored: ${reason}`);
    return;
  }
  const problem = PROTOCOL_KEYS.includes(key) ? PROTOCOLS : "Kelp cannot enforce this setting";
  state.problems.push(`${subject}: ${problem}; remove the line`);
}

function findIgnoreReason(key: string, value: string): string | undefined {
  if (PROTOCOL_KEYS.includes(key)) {
    const allowsTls12 = value.split(",").some((name) => ["TLS", "TLSv1.2"].includes(name.trim()));
    return allowsTls12 ? PROTOCOLS : undefined;
  }
  if (value.toLowerCase() === "false") return "Kelp does not implement it";
  return IGNORED_PREFIXES.find(([start]) => key.startsWith(start))?.[1];
}

function readClientAuth({ sslEntries, problems }: SslEntries): SslSettings["clientAuth"] {
  const entry = sslEntries.get("ssl.clientAuth");
  if (entry === undefined) return "need";
  const mode = CLIENT_AUTH_MODES.find((each) => each === entry.value.toLowerCase());
  if (mode !== undefined) return mode;
  const subject = `${formatPosition(entry.valuePosition)}: ${entry.key}`;
  problems.push(`${subject} is "${entry.value.slice(0, 100)}", expected none, want or need`);
  return "need";
}

/** As in ZooKeeper, the file's extension gives the type unless the `type` key is set. */
function readStore(state: SslEntries, store: "keyStore" | "trustStore"): string | undefined {
  const entry = state.sslEntries.get(`ssl.${store}.location`);
  if (!entry?.value) return undefined;
  const file = entry.value;
  const type =
    state.sslEntries.get(`ssl.${store}.type`)?.value.toUpperCase() ||
    (TYPES_BY_EXTENSION.get(file.slice(file.lastIndexOf(".") + 1).toLowerCase()) ?? "PEM");
  if (type === "PEM") return file;
  const toPem = (source: string): string =>
    `openssl pkcs12 -in ${source} ${store === "keyStore" ? "-nodes" : "-nokeys"} -out ${store}.pem`;
  const toPkcs12 = `keytool -importkeystore -srckeystore ${file} -destkeystore ${store}.p12 -deststoretype PKCS12`;
  const command = type === "PKCS12" ? toPem(file) : `${toPkcs12} && ${toPem(`${store}.p12`)}`;
  state.problems.push(
    `${formatPosition(entry.valuePosition)}: ${entry.key} is a ${type} file, but Kelp reads only ` +
      `PEM; convert it with: ${command}`,
  );
  return file;
}
