/** Typed requests for the admin API's clients. This module runs in browsers: import only types. */
import type { Shape, View } from "../view/json-schema.ts";
import type { Routes } from "./routes.ts";

export type RouteName = keyof Routes;
export type ResultOf<R extends RouteName> = View<Routes[R]["output"]>;

/** Path parameters are required even if the operation's field is optional. DELETE has no body. */
export type InputOf<R extends RouteName, Fields = Shape<Routes[R]["input"]>> = {
  readonly [K in PathParameter<R>]: string & FieldOf<Fields, K>;
} & (R extends `DELETE ${string}` ? unknown : Fields);

/**
 * The route's input, without unknown fields. TypeScript's own check for excess properties skips
 * variables and spreads, so a renamed optional field would still compile.
 */
export type Input<R extends RouteName, I> = I &
  NoInfer<InputOf<R> & Require<I, Exact<I, InputOf<R>>>>;

/** Omits a constraint that already holds, because intersections of large unions are expensive. */
type Require<T, Constraint> = [T] extends [Constraint] ? unknown : Constraint;

/** Has the fields of `Given` with their types in `Known`. An unknown field becomes `never`. */
type Exact<Given, Known> = Given extends string | number | boolean | undefined | ArrayLike<unknown>
  ? Known
  : { [K in keyof Given]: Exact<Given[K], FieldOf<Known, K>> };

/** The type of the field `K` in any member of the union `T`, or `never` if no member has it. */
type FieldOf<T, K> = T extends unknown ? T[K & keyof T] : never;

/** The names of a path's parameters, such as "user" for "GET /users/:user". */
type PathParameter<Path> = Path extends `${infer Head}/${infer Tail}`
  ? PathParameter<Head> | PathParameter<Tail>
  : Path extends `:${infer Name}`
    ? Name
    : never;

/** Distributes the input over the path, the query and the body, as `Route.input` describes. */
export function formatRequest(route: RouteName, input: object) {
  const [method = "", pattern = ""] = route.split(" ");
  const { body, ...fields }: Record<string, unknown> = { ...input };
  const path = `/v1${pattern}`.replace(/:(\w+)/g, (_, name: string) => {
    const value = `${fields[name] ?? ""}`;
    // URL parsers resolve dot segments even if they are escaped, which would select another route.
    if (/^\.{0,2}$/.test(value)) throw new Error(`invalid ${name} "${value}"`);
    delete fields[name];
    return encodeURIComponent(value);
  });
  const areFieldsInBody = method !== "GET" && method !== "DELETE" && body === undefined;
  if (areFieldsInBody) return { method, url: path, body: JSON.stringify(fields) };
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(fields))
    if (value !== undefined) query.set(name, `${value}`);
  const search = query.toString();
  const url = search === "" ? path : `${path}?${search}`;
  return { method, url, body: body === undefined ? undefined : JSON.stringify(body) };
}
