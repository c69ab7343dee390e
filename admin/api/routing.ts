/** The types and validation that all routes of the admin API share. */
import type {
  FastifyBaseLogger,
  FastifyInstance,
  FastifyRequest,
  FastifyTypeProvider,
  RawReplyDefaultExpression,
  RawRequestDefaultExpression,
  RawServerDefault,
} from "fastify";
import { type Static, type TSchema, Type } from "typebox";
import { Value } from "typebox/value";
import { usageError } from "../../cluster/base/operation-error.ts";
import type { View } from "../view/schemas.ts";
import type { Access } from "./access.ts";
import type { AdminContext } from "./context.ts";

/** Derives the types of a route's request and response from the route's schemas. */
interface SchemaTypeProvider extends FastifyTypeProvider {
  readonly validator: this["schema"] extends TSchema ? Static<this["schema"]> : unknown;
  readonly serializer: this["schema"] extends TSchema ? View<this["schema"]> : unknown;
}

export type AdminApp = FastifyInstance<
  RawServerDefault,
  RawRequestDefaultExpression,
  RawReplyDefaultExpression,
  FastifyBaseLogger,
  SchemaTypeProvider
>;

export interface RouteContext {
  readonly app: AdminApp;
  readonly context: AdminContext;
  readonly access: Access;
  /** Writes an audit record to the cluster log, with the request's caller as its author. */
  readonly audit: (request: FastifyRequest, text: string) => Promise<void>;
}

export const NO_CONTENT = { 204: Type.Null({ description: "Done." }) };

/** A number in a path or a query. */
export function decimal(description: string) {
  return Type.String({ pattern: "^[0-9]{1,15}$", description });
}

interface TaggedUnion {
  readonly oneOf?: readonly { readonly properties: { readonly type: { enum: string[] } } }[];
}

/**
 * Validates without converting types or dropping unknown properties. The schemas are interpreted,
 * because compiling them all would delay the first request.
 */
export function validate(
  schema: TSchema,
  value: unknown,
  part = "request",
): true | { error: Error } {
  const invalid = (problem: string) => ({ error: usageError(problem) });
  const variants = (schema as TaggedUnion).oneOf;
  if (variants !== undefined) {
    // Select the variant first, so that the error is about that variant only.
    const { type } = Object(value);
    const variant = variants.find(({ properties }) => properties.type.enum.includes(type));
    if (variant !== undefined) return validate(variant, value, part);
    const types = variants.flatMap(({ properties }) => properties.type.enum);
    return invalid(`${part}/type must be one of ${types.join(", ")}`);
  }
  if (Value.Check(schema, value)) return true;
  const [first] = Value.Errors(schema, value);
  if (first?.keyword === "additionalProperties") {
    const names = first.params.additionalProperties.join(", ");
    return invalid(`${part}${first.instancePath} has unknown properties: ${names}`);
  }
  return invalid(`${part}${first?.instancePath} ${first?.message}`);
}
