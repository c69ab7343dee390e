/** CORS configuration of a bucket: which pages of other origins a browser lets at it. */
import {
  list,
  oneOf,
  optional,
  record,
  str,
  type TypeOf,
  u53,
} from "../../../cluster/wire/codec.ts";
import {
  all,
  checkChildren,
  malformedXml,
  optionalText,
  readXml,
  textIn,
  type XmlElement,
  type XmlSource,
} from "../xml/xml-reader.ts";
import { given, type XmlNode } from "../xml/xml-writer.ts";
import { isValidHeaderValue } from "./object-headers.ts";
import { S3Error } from "./s3-error.ts";

/** The limit of Amazon S3. It also bounds the cost of matching a request against the rules. */
export const CORS_SIZE_MAX = 64 << 10;
const RULES_MAX = 100;
const ENTRIES_MAX = 100;
const ID_LENGTH_MAX = 255;
const METHODS = ["GET", "PUT", "HEAD", "POST", "DELETE"] as const;

const corsRule = record({
  id: optional(str),
  /** One "*" in each stands for anything, as in those of headers. */
  origins: list(str, { max: ENTRIES_MAX }),
  methods: list(oneOf(...METHODS), { max: METHODS.length }),
  headers: list(str, { max: ENTRIES_MAX }),
  exposedHeaders: list(str, { max: ENTRIES_MAX }),
  maxAgeSeconds: optional(u53),
});
export type CorsRule = TypeOf<typeof corsRule>;
export const corsRules = list(corsRule, { max: RULES_MAX });

export function readCors(body: XmlSource): readonly CorsRule[] {
  const root = readXml(body, "CORSConfiguration");
  checkChildren(root, "CORSRule");
  const rules = all(root, "CORSRule");
  if (rules.length === 0 || rules.length > RULES_MAX) {
    throw malformedXml(`It does not have between 1 and ${RULES_MAX} rules.`);
  }
  return rules.map(readRule);
}

const ELEMENTS = [
  "ID",
  "AllowedOrigin",
  "AllowedMethod",
  "AllowedHeader",
  "ExposeHeader",
  "MaxAgeSeconds",
];

function readRule(rule: XmlElement): CorsRule {
  checkChildren(rule, ...ELEMENTS);
  const origins = patterns(rule, "AllowedOrigin");
  const methods = texts(rule, "AllowedMethod").map(readMethod);
  if (origins.length === 0 || methods.length === 0) {
    throw malformedXml("A CORSRule needs an AllowedOrigin and an AllowedMethod.");
  }
  const id = optionalText(rule, "ID");
  if (id !== undefined && id.length > ID_LENGTH_MAX) {
    throw new S3Error("InvalidArgument", `The ID of a rule is longer than ${ID_LENGTH_MAX}.`);
  }
  const exposedHeaders = texts(rule, "ExposeHeader");
  const wild = exposedHeaders.find((header) => header.includes("*"));
  if (wild !== undefined) {
    throw new S3Error("InvalidRequest", `ExposeHeader "${wild}" contains wildcard.`);
  }
  const invalid = exposedHeaders.find((header) => !isValidHeaderValue(header));
  if (invalid !== undefined) {
    throw new S3Error("InvalidRequest", `ExposeHeader "${invalid}" contains invalid characters.`);
  }
  const maxAge = optionalText(rule, "MaxAgeSeconds")?.trim();
  if (maxAge !== undefined && !/^\d{1,10}$/.test(maxAge)) {
    throw malformedXml("MaxAgeSeconds is no number of seconds.");
  }
  return {
    id,
    origins,
    methods: [...new Set(methods)],
    headers: patterns(rule, "AllowedHeader"),
    exposedHeaders,
    maxAgeSeconds: maxAge === undefined ? undefined : Number(maxAge),
  };
}

function readMethod(text: string): (typeof METHODS)[number] {
  const method = METHODS.find((known) => known === text);
  if (method !== undefined) return method;
  const reason = `Found unsupported HTTP method in CORS config. Unsupported method is ${text}`;
  throw new S3Error("InvalidRequest", reason);
}

function patterns(rule: XmlElement, name: string): readonly string[] {
  const found = texts(rule, name);
  const wild = found.find((pattern) => pattern.split("*").length > 2);
  if (wild === undefined) return found;
  throw new S3Error("InvalidRequest", `${name} "${wild}" can not have more than one wildcard.`);
}

function texts(rule: XmlElement, name: string): readonly string[] {
  const found = all(rule, name);
  if (found.length > ENTRIES_MAX) {
    throw malformedXml(`A CORSRule has more than ${ENTRIES_MAX} of ${name}.`);
  }
  return found.map((element) => textIn(element).trim());
}

export function corsXml(rules: readonly CorsRule[]): XmlNode {
  return ["CORSConfiguration", rules.map(ruleXml)];
}

function ruleXml(rule: CorsRule): XmlNode {
  const each = (name: string, values: readonly string[]) =>
    values.map((value): XmlNode => [name, value]);
  const content = [
    ...given("ID", rule.id),
    ...each("AllowedMethod", rule.methods),
    ...each("AllowedOrigin", rule.origins),
    ...each("AllowedHeader", rule.headers),
    ...each("ExposeHeader", rule.exposedHeaders),
    ...given("MaxAgeSeconds", rule.maxAgeSeconds),
  ];
  return ["CORSRule", content];
}
