/** The response of the admin API's endpoint routes. */
import { json, optionalText, text, timeMs, type View } from "./json-schema.ts";
import { share } from "./schemas.ts";

const certificate = json.object(
  { issuer: text, expiresMs: timeMs, coversBuckets: json.boolean() },
  { description: "The operator's certificate. Absent if clients must trust the cluster's CA." },
);

const candidate = json.object(
  { host: text, isHolder: json.boolean(), held: json.array(text), problem: optionalText },
  {
    description: "A host that may hold floating addresses. `isHolder` refers to the first one.",
  },
);

const endpoint = json.object({
  name: text,
  address: optionalText,
  addresses: json.array(text),
  candidates: json.optional(json.array(candidate)),
  port: json.integer(),
  s3Url: text,
  dashboardUrl: optionalText,
  proxies: json.array(text),
  certificate: json.optional(certificate),
  certificateFiles: json.optional(json.object({ host: text, certFile: text, keyFile: text })),
});
export type EndpointView = View<typeof endpoint>;

export const endpointStatus = share(
  "EndpointStatus",
  json.object({ endpoint: json.optional(endpoint) }),
);
export type EndpointStatus = View<typeof endpointStatus>;
