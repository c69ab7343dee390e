/** A request as it came, before anybody believes it: what signatures are over, and what operations read. */
export interface HttpRequest {
  readonly method: string;
  /** In front of the "?", as it was sent. */
  readonly rawPath: string;
  /** Behind the "?", as it was sent. */
  readonly rawQuery: string;
  /** Names in lower case. Where one came several times, its values are joined by ", ". */
  readonly headers: Readonly<Record<string, string | undefined>>;
  readonly remoteAddress: string;
}
