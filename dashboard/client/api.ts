/** Requests to the admin API, and the state of the current session. */
import type { Failure, SessionView, SignInRequest } from "../../admin/view/schemas.ts";
import { Store } from "./store.ts";

/** Undefined until the server has responded once. */
export const session = new Store<SessionView | undefined>(undefined);

export const ROLE_LABELS = { user: "User", "read-only": "Read-only", admin: "Admin" } as const;

export function isReadOnly(): boolean {
  return session.value?.user?.role === "read-only";
}

/** A failed request to the admin API or a gateway. The message is meant for the user. */
export class RequestError extends Error {
  override readonly name = "RequestError";
  readonly code: string;

  constructor({ code, message }: Pick<Failure, "code" | "message">, options?: ErrorOptions) {
    super(message, options);
    this.code = code;
  }
}

type Method = "GET" | "POST" | "PUT" | "PATCH" | "DELETE";

/** `path` is relative to /v1. Throws RequestError. */
export async function request<T = void>(method: Method, path: string, body?: unknown): Promise<T> {
  const token = session.value?.csrfToken;
  try {
    return await send<T>(method, path, body);
  } catch (error) {
    if (!(error instanceof RequestError) || error.code !== "AccessDenied") throw error;
    // The session may have ended, or another tab may have replaced it.
    await refreshSession();
    const current = session.value?.csrfToken;
    if (current === undefined || current === token) throw error;
    return await send<T>(method, path, body);
  }
}

async function send<T>(method: Method, path: string, body: unknown): Promise<T> {
  const headers = {
    "x-csrf-token": session.value?.csrfToken ?? "",
    ...(body !== undefined && { "content-type": "application/json" }),
  };
  let response: Response;
  let result: unknown;
  try {
    response = await fetch(`/v1${path}`, { method, headers, body: JSON.stringify(body) ?? null });
    result = response.status === 204 ? undefined : await response.json();
  } catch (cause) {
    const outcome = method === "GET" ? "" : " The change may or may not have been made.";
    const message = `The monitor is not responding.${outcome}`;
    throw new RequestError({ code: "Unreachable", message }, { cause });
  }
  if (response.ok) return result as T;
  throw new RequestError(result as Failure);
}

/** A template tag that percent-encodes the values, for paths and queries. */
export function path(parts: TemplateStringsArray, ...values: (string | number)[]): string {
  return String.raw(parts, ...values.map(encodeURIComponent));
}

export async function refreshSession(): Promise<void> {
  session.set(await send("GET", "/session", undefined));
}

export async function signIn(credentials: SignInRequest): Promise<void> {
  session.set(await send("POST", "/session", credentials));
}

export async function signOut(): Promise<void> {
  await request("DELETE", "/session");
  // Reloading clears the user's data from the page's memory.
  location.reload();
}

/** Returns the error's message as a sentence. The cluster's messages start in lower case. */
export function describeError(error: unknown): string {
  const text = error instanceof Error ? error.message : String(error);
  return `${capitalize(text)}${/[.?]$/.test(text) ? "" : "."}`;
}

/** Leaves identifiers such as osd.3 unchanged. */
export function capitalize(text: string): string {
  return text.replace(/^[a-z](?=[a-z]* )/, (letter) => letter.toUpperCase());
}
