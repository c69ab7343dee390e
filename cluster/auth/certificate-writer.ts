/**
 * Encodes and signs the cluster's X.509 certificates (RFC 5280). Every holder of the cluster key
 * issues one at startup, and a general library would add 15 MiB and 0.3 s to each process.
 */
import { type KeyObject, randomBytes, sign, X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import { encodeElement } from "../base/der.ts";
import { keyIdOf } from "./certificate.ts";

export interface Issuer {
  readonly commonName: string;
  readonly publicKey: KeyObject;
  readonly privateKey: KeyObject;
}

export interface Subject {
  readonly commonName: string;
  readonly publicKey: KeyObject;
  readonly notBefore: Date;
  readonly notAfter: Date;
  /** A peer is both a TLS server and a TLS client. */
  readonly usage: "authority" | "server" | "peer";
  readonly uri?: string | undefined;
  /** DNS names and IP addresses. */
  readonly hosts?: readonly string[];
}

const TAG = {
  boolean: 0x01,
  integer: 0x02,
  bitString: 0x03,
  octetString: 0x04,
  oid: 0x06,
  utf8String: 0x0c,
  printableString: 0x13,
  utcTime: 0x17,
  generalizedTime: 0x18,
  sequence: 0x30,
  set: 0x31,
  // The context-specific tags of the certificate and its extensions.
  keyIdentifier: 0x80,
  dnsName: 0x82,
  uri: 0x86,
  ipAddress: 0x87,
  version: 0xa0,
  extensions: 0xa3,
} as const;

const fromHex = (tag: number, hex: string): Buffer => encodeElement(tag, Buffer.from(hex, "hex"));
const fromText = (tag: number, text: string): Buffer => encodeElement(tag, Buffer.from(text));
const sequence = (...parts: readonly Uint8Array[]): Buffer => encodeElement(TAG.sequence, ...parts);

const OID = {
  commonName: fromHex(TAG.oid, "550403"),
  organization: fromHex(TAG.oid, "55040a"),
  subjectKeyIdentifier: fromHex(TAG.oid, "551d0e"),
  keyUsage: fromHex(TAG.oid, "551d0f"),
  subjectAltName: fromHex(TAG.oid, "551d11"),
  basicConstraints: fromHex(TAG.oid, "551d13"),
  authorityKeyIdentifier: fromHex(TAG.oid, "551d23"),
  extendedKeyUsage: fromHex(TAG.oid, "551d25"),
  serverAuth: fromHex(TAG.oid, "2b06010505070301"),
  clientAuth: fromHex(TAG.oid, "2b06010505070302"),
  ecdsaWithSha256: fromHex(TAG.oid, "2a8648ce3d040302"),
};
const TRUE = fromHex(TAG.boolean, "ff");
const VERSION_3 = encodeElement(TAG.version, fromHex(TAG.integer, "02"));
/** The first byte of a bit string counts its unused bits. */
const DIGITAL_SIGNATURE = fromHex(TAG.bitString, "0780");
const KEY_CERT_SIGN = fromHex(TAG.bitString, "0204");
const SERIAL_SIZE = 16;
const LAST_UTC_TIME_YEAR = 2049;
const IPV6_GROUPS = 8;

export function signCertificate(issuer: Issuer, subject: Subject): X509Certificate {
  const algorithm = sequence(OID.ecdsaWithSha256);
  const extensions = [
    ...encodeUsage(subject),
    sequence(OID.subjectKeyIdentifier, wrap(fromHex(TAG.octetString, keyIdOf(subject.publicKey)))),
    sequence(
      OID.authorityKeyIdentifier,
      wrap(sequence(fromHex(TAG.keyIdentifier, keyIdOf(issuer.publicKey)))),
    ),
  ];
  const body = sequence(
    VERSION_3,
    // The fixed first byte keeps the serial number positive and its encoding minimal.
    encodeElement(TAG.integer, Uint8Array.of(1), randomBytes(SERIAL_SIZE - 1)),
    algorithm,
    encodeName(issuer.commonName),
    sequence(encodeTime(subject.notBefore), encodeTime(subject.notAfter)),
    encodeName(subject.commonName),
    subject.publicKey.export({ type: "spki", format: "der" }),
    encodeElement(TAG.extensions, sequence(...extensions)),
  );
  const signature = sign("sha256", body, issuer.privateKey);
  const bits = encodeElement(TAG.bitString, Uint8Array.of(0), signature);
  return new X509Certificate(sequence(body, algorithm, bits));
}

/** Wraps the value of an extension. TRUE before it marks the extension as critical. */
const wrap = (value: Uint8Array): Buffer => encodeElement(TAG.octetString, value);

function encodeUsage({ usage, uri, hosts = [] }: Subject): Buffer[] {
  if (usage === "authority") {
    const maxPathLength = fromHex(TAG.integer, "00");
    return [
      sequence(OID.basicConstraints, TRUE, wrap(sequence(TRUE, maxPathLength))),
      sequence(OID.keyUsage, TRUE, wrap(KEY_CERT_SIGN)),
    ];
  }
  const purposes = usage === "peer" ? [OID.serverAuth, OID.clientAuth] : [OID.serverAuth];
  const names = [...(uri === undefined ? [] : [fromText(TAG.uri, uri)]), ...hosts.map(encodeHost)];
  return [
    sequence(OID.basicConstraints, TRUE, wrap(sequence())),
    sequence(OID.keyUsage, TRUE, wrap(DIGITAL_SIGNATURE)),
    sequence(OID.extendedKeyUsage, wrap(sequence(...purposes))),
    sequence(OID.subjectAltName, wrap(sequence(...names))),
  ];
}

/** Some clients compare an issuer with its CA's subject byte by byte, so this must not change. */
function encodeName(commonName: string): Buffer {
  const encodeAttribute = (type: Buffer, text: string): Buffer => {
    const tag = /^[A-Za-z0-9 '()+,./:=?-]*$/.test(text) ? TAG.printableString : TAG.utf8String;
    return encodeElement(TAG.set, sequence(type, fromText(tag, text)));
  };
  return sequence(
    encodeAttribute(OID.organization, "Kelp"),
    encodeAttribute(OID.commonName, commonName),
  );
}

function encodeTime(time: Date): Buffer {
  const text = time.toISOString().replaceAll(/[-:T]|\.\d{3}/g, "");
  if (time.getUTCFullYear() > LAST_UTC_TIME_YEAR) return fromText(TAG.generalizedTime, text);
  return fromText(TAG.utcTime, text.slice(2));
}

function encodeHost(host: string): Buffer {
  if (isIP(host) === 0) return fromText(TAG.dnsName, host);
  if (isIP(host) === 4)
    return encodeElement(TAG.ipAddress, Buffer.from(host.split(".").map(Number)));
  // The URL parser converts a dotted IPv4 suffix into two groups. It accepts no zone.
  const { hostname } = new URL(`http://[${host.split("%")[0]}]`);
  const halves = hostname.slice(1, -1).split("::");
  const [head = [], tail = []] = halves.map((half) => half.split(":").filter(Boolean));
  const zeros = new Array<string>(IPV6_GROUPS - head.length - tail.length).fill("0");
  const groups = [...head, ...zeros, ...tail].map((group) => group.padStart(4, "0"));
  return fromHex(TAG.ipAddress, groups.join(""));
}
