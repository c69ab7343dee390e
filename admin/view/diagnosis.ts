/** The result of `kelp doctor` and of GET /v1/diagnosis. */
import { json, text, type View } from "./json-schema.ts";

const finding = json.object({
  code: text,
  level: json.enum(["problem", "unchecked", "note"]),
  subject: json.string({ description: 'A host, a daemon, a DNS name or "cluster".' }),
  text,
  fix: text,
});
export type Finding = View<typeof finding>;

export const diagnosisView = json.object({
  checks: json.array(
    json.object({
      name: text,
      status: json.enum(["ok", "problem", "incomplete"]),
      summary: text,
      findings: json.array(finding),
    }),
  ),
});
export type Diagnosis = View<typeof diagnosisView>;
