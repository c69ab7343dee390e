import { X509Certificate } from "node:crypto";
import { formatPem } from "../base/der.ts";

/** Given DER directly, the constructor would prefer a PEM certificate that is embedded in it. */
export function parseCertificate(der: Uint8Array): X509Certificate {
  return new X509Certificate(formatPem("CERTIFICATE", der));
}
