/** Declares Protocol Buffers messages in TypeScript, so that their types are inferred. */
import type { ServiceDefinition } from "@grpc/grpc-js";
import { fromJSON } from "@grpc/proto-loader";

export interface FieldType<T = unknown> {
  /** The name of a scalar type, or the protobuf.js descriptor of a message or an enum. */
  readonly descriptor: string | object;
  readonly modifiers?: { readonly rule: "repeated" } | { readonly keyType: "string" };
  /** Never set. It carries the decoded type. */
  readonly value?: T;
}

/** The server rejects a request in which a "required" field is absent or empty. */
type Field = readonly [id: number, type: FieldType, presence?: "required"];
type Fields = Readonly<Record<string, Field>>;

export interface MessageType<T = unknown> extends FieldType<T> {
  readonly fields: Fields;
}

export type TypeOf<Type> = Type extends FieldType<infer T> ? T : never;

/** An absent message decodes as null, and any other absent field as its zero value. */
type Decoded<F extends Fields> = {
  readonly [Name in keyof F]:
    | TypeOf<F[Name][1]>
    | (F[Name] extends readonly [number, MessageType] ? null : never);
};

/** A message to encode. Any field may be omitted. */
export type Outgoing<T> = { readonly [Name in keyof T]?: Outgoing<T[Name]> | undefined };

export const string: FieldType<string> = { descriptor: "string" };
export const bool: FieldType<boolean> = { descriptor: "bool" };
export const int32: FieldType<number> = { descriptor: "int32" };
export const int64: FieldType<number> = { descriptor: "int64" };

export type StringMap = Readonly<Record<string, string>>;
export const stringMap: FieldType<StringMap> = {
  descriptor: "string",
  modifiers: { keyType: "string" },
};

export function repeated<T>({ descriptor }: FieldType<T>): FieldType<readonly T[]> {
  return { descriptor, modifiers: { rule: "repeated" } };
}

/** A value that is not listed decodes as its number. */
export function enumeration<Name extends string>(
  values: Record<Name, number>,
): FieldType<Name | "UNKNOWN" | number> {
  return { descriptor: { values: { UNKNOWN: 0, ...values } } };
}

export function message<const F extends Fields>(fields: F): MessageType<Decoded<F>> {
  const described: Record<string, object> = {};
  const nested: Record<string, object> = {};
  for (const [name, [id, { descriptor, modifiers }]] of Object.entries(fields)) {
    // Type names do not appear on the wire.
    const type = typeof descriptor === "string" ? descriptor : `Field${id}`;
    if (typeof descriptor !== "string") nested[type] = descriptor;
    described[name] = { id, type, ...modifiers };
  }
  return { fields, descriptor: { fields: described, nested } };
}

export type Methods = Readonly<
  Record<string, readonly [request: MessageType, response: MessageType]>
>;

export interface Service<M extends Methods = Methods> {
  readonly methods: M;
  readonly definition: ServiceDefinition;
}

/** `name` includes the package. All methods are unary. */
export function service<const M extends Methods>(name: string, methods: M): Service<M> {
  const described: Record<string, object> = {};
  const nested: Record<string, object> = { [name]: { methods: described } };
  for (const [method, [request, response]] of Object.entries(methods)) {
    const [requestType, responseType] = [`${method}Request`, `${method}Response`];
    described[method] = { requestType, responseType };
    Object.assign(nested, {
      [requestType]: request.descriptor,
      [responseType]: response.descriptor,
    });
  }
  const definitions = fromJSON({ nested }, { longs: Number, enums: String, defaults: true });
  return { methods, definition: definitions[name] as ServiceDefinition };
}
