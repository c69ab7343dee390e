/** A certificate authority that has nothing to do with a cluster, as an operator would run. */
import "reflect-metadata";
import { KeyObject, webcrypto } from "node:crypto";
import { isIP } from "node:net";
import * as x509 from "@peculiar/x509";
import { formatPrivateKey } from "../../cluster/auth/credential.ts";

const EC = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
const RSA = {
  name: "RSASSA-PKCS1-v1_5",
  modulusLength: 2048,
  publicExponent: Uint8Array.of(1, 0, 1),
  hash: "SHA-256",
};
const DAY_MS = 86_400_000;

export interface LeafOptions {
  /** Host names, IP addresses and URIs. */
  readonly names?: readonly string[];
  readonly isRsa?: boolean;
  readonly notBefore?: Date;
  readonly notAfter?: Date;
}

export interface ThirdPartyCa {
  /** The CA's certificate, in PEM. */
  readonly pem: string;
  /** Returns a PEM key store. The subject's attributes are in the order of their encoding. */
  issue(subject: string | x509.JsonNameParams, options?: LeafOptions): Promise<string>;
}

export async function createThirdPartyCa(name: string): Promise<ThirdPartyCa> {
  const issuer = `CN=${name}`;
  const keys = await webcrypto.subtle.generateKey(EC, true, ["sign", "verify"]);
  const signer = { issuer, signingKey: keys.privateKey, signingAlgorithm: EC };
  const validity = {
    notBefore: new Date(Date.now() - 2 * DAY_MS),
    notAfter: new Date(Date.now() + DAY_MS),
  };
  const root = await x509.X509CertificateGenerator.create({
    ...signer,
    ...validity,
    subject: issuer,
    publicKey: keys.publicKey,
    extensions: [new x509.BasicConstraintsExtension(true, 0, true)],
  });
  const issue: ThirdPartyCa["issue"] = async (subject, { names, isRsa, ...dates } = {}) => {
    const own = await webcrypto.subtle.generateKey(isRsa ? RSA : EC, true, ["sign", "verify"]);
    const alternatives = (names ?? ["localhost", "127.0.0.1"]).map((value) => ({
      type: value.includes("/")
        ? ("url" as const)
        : isIP(value)
          ? ("ip" as const)
          : ("dns" as const),
      value,
    }));
    const leaf = await x509.X509CertificateGenerator.create({
      ...signer,
      ...validity,
      ...dates,
      subject: new x509.Name(subject),
      publicKey: own.publicKey,
      extensions: [new x509.SubjectAlternativeNameExtension(alternatives)],
    });
    return `${formatPrivateKey(KeyObject.from(own.privateKey))}${leaf.toString("pem")}\n`;
  };
  return { pem: `${root.toString("pem")}\n`, issue };
}
