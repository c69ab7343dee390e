import "reflect-metadata";
import { KeyObject, webcrypto, X509Certificate } from "node:crypto";
import * as x509 from "@peculiar/x509";

const EC = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };

/** Returns a certificate that claims the issuer of `genuine`, and has `text` in an extension. */
export async function forgeCertificate(genuine: X509Certificate, text: string) {
  const keys = await webcrypto.subtle.generateKey(EC, true, ["sign", "verify"]);
  const forged = await x509.X509CertificateGenerator.create({
    subject: "CN=forged",
    issuer: new x509.X509Certificate(genuine.toString()).issuerName,
    publicKey: keys.publicKey,
    signingKey: keys.privateKey,
    signingAlgorithm: EC,
    extensions: [new x509.Extension("1.2.3", false, new TextEncoder().encode(`\n${text}`))],
  });
  const certificate = new X509Certificate(forged.toString("pem"));
  return { certificate, privateKey: KeyObject.from(keys.privateKey) };
}
