/** The cluster's endpoint, as an S3 or admin API port serves it. Changes apply without a restart. */
import { X509Certificate } from "node:crypto";
import { coversHost } from "../../cluster/auth/certificate.ts";
import type { ServerCertificate } from "../../cluster/auth/certificate-files.ts";
import type { Keyring } from "../../cluster/auth/keyring.ts";
import { EndpointWatch, type EndpointWatchOptions } from "../../cluster/coordination/endpoint.ts";
import { unsealCertificate } from "../../cluster/coordination/endpoint-certificates.ts";
import { type IpRange, parseIpRange } from "../../cluster/net/ip-range.ts";

export class ServedEndpoint extends EndpointWatch {
  readonly #leaves = new WeakMap<ServerCertificate, X509Certificate>();
  #operator: ServerCertificate | undefined;
  #cluster: ServerCertificate | undefined;
  #proxies: readonly IpRange[] = [];

  constructor(keyring: Keyring, options: Omit<EndpointWatchOptions, "onChange">) {
    super({
      ...options,
      onChange: (endpoint) => {
        this.#operator = unsealCertificate(keyring, endpoint?.operatorCertificate);
        this.#cluster = unsealCertificate(keyring, endpoint?.clusterCertificate);
        this.#proxies = endpoint?.proxies.flatMap((text) => parseIpRange(text) ?? []) ?? [];
      },
    });
  }

  /** Returns the endpoint's proxies, and `others`. */
  listProxies(others?: readonly IpRange[]): readonly IpRange[] {
    return others === undefined ? this.#proxies : [...others, ...this.#proxies];
  }

  /**
   * `host` is the name that the client asks for, or else the address that it connected to. The
   * port keeps its `own` certificate for names that are not the endpoint's.
   */
  selectCertificate(host: string, own: ServerCertificate | undefined) {
    const isEndpointName = `.${host}`.endsWith(`.${this.current?.name}`);
    const candidates = isEndpointName
      ? [this.#operator, own, this.#cluster]
      : [own, this.#cluster, this.#operator];
    return candidates.find((each) => each && this.#covers(each, host)) ?? own ?? this.#cluster;
  }

  #covers(certificate: ServerCertificate, host: string): boolean {
    const leaf = this.#leaves.get(certificate) ?? new X509Certificate(certificate.cert);
    this.#leaves.set(certificate, leaf);
    return coversHost(leaf, host);
  }
}
