/**
 * The sequential specification of names and attributes, for the linearizability checker. It shares
 * no code with the file system, and derives link counts and parents instead of storing them.
 */
import type { Location } from "../../../fs/core/types.ts";
import type { Model } from "../checker/linearizability.ts";

export interface NodeSpec {
  readonly type: "file" | "directory" | "symlink" | "fifo";
  readonly target?: string;
  readonly verifier?: bigint | undefined;
}

interface Node extends NodeSpec {
  readonly uid: number;
  readonly size: number;
  readonly entries: ReadonlyMap<string, number>;
}

type Tree = ReadonlyMap<number, Node>;

export type Operation =
  | Call
  /** The first object of a longer write, which may be committed on its own. */
  | { type: "partialWrite"; ino: number; end: number };

type Call =
  | { type: "getAttributes"; ino: number }
  /** `nodes` describes all inodes of the snapshot. It is filled when the snapshot has been read. */
  | { type: "snapshot"; nodes: readonly string[] }
  | { type: "lookup"; at: Location }
  | { type: "list"; ino: number }
  | { type: "read"; ino: number; offset: number; length: number }
  | { type: "write"; ino: number; offset: number }
  | { type: "seek" | "deallocate"; ino: number }
  | { type: "setAttributes"; ino: number; changes: { size?: number; uid?: number } }
  | { type: "create"; at: Location; node: NodeSpec; isUnchecked: boolean }
  /** The second half of an unchecked create. Its outcome is the inode number. */
  | { type: "truncateCreated" }
  | { type: "link"; ino: number; at: Location }
  | { type: "remove"; at: Location; isDirectory: boolean }
  | { type: "rename"; from: Location; to: Location };

/** An error code, or the result. Changes without a result give 0, and so does an absent name. */
export type Outcome = string | number;

const ROOT = 1;
const EMPTY = { uid: 0, size: 0, entries: new Map<string, number>() };
const QUERIES: readonly Operation["type"][] = [
  "getAttributes",
  "lookup",
  "list",
  "read",
  "seek",
  "snapshot",
];

export function describeAttributes(node: {
  type: string;
  nlink: number;
  uid: number;
  size: number;
  target?: string | undefined;
}): string {
  return `${node.type} nlink=${node.nlink} uid=${node.uid} size=${node.size} ${node.target ?? ""}`;
}

export function describeEntries(entries: ReadonlyMap<string, number>): string {
  return `[${Array.from(entries, ([name, ino]) => `${name}=${ino}`)
    .sort()
    .join(" ")}]`;
}

export const treeModel: Model<Tree, Operation, Outcome> = {
  initial: new Map([[ROOT, { type: "directory", ...EMPTY }]]),
  step(tree, operation, outcome = "unknown") {
    if (operation.type === "partialWrite") {
      const { ino, end } = operation;
      const node = tree.get(ino);
      const isGrowth = node?.type === "file" && node.size < end;
      return isGrowth ? [tree, new Map(tree).set(ino, { ...node, size: end })] : [tree];
    }
    const draft = new Draft(tree);
    const result = draft.execute(operation, Number(outcome));
    if (draft.errors.length > 0) return draft.errors.includes(outcome) ? [tree] : [];
    return result === outcome ? [draft.tree] : [];
  },
  isReadOnly: ({ type }, outcome) => QUERIES.includes(type) || typeof outcome === "string",
  stateKey: (tree) =>
    Array.from(
      tree,
      ([ino, { type, uid, size, verifier = "", entries }]) =>
        `${ino}:${type},${uid},${size},${verifier}${entries.size > 0 ? describeEntries(entries) : ""}`,
    )
      .sort()
      .join(" "),
  describeOperation: (operation) =>
    JSON.stringify(operation, (_, value) =>
      typeof value === "bigint" ? Number(value) : value,
    ).replaceAll('"', ""),
  describeOutcome: String,
};

/** Executes one operation. If several errors apply, the file system may report any of them. */
class Draft {
  readonly errors: Outcome[] = [];
  tree: Tree;

  constructor(tree: Tree) {
    this.tree = tree;
  }

  /** `chosen` is a result that the server may choose: an inode number or the length of a write. */
  execute(operation: Call, chosen: number): Outcome {
    switch (operation.type) {
      case "getAttributes":
        return this.#describe(operation.ino);
      case "snapshot": {
        const nodes = Array.from(
          this.tree,
          ([ino, { entries }]) => `${ino} ${this.#describe(ino)} ${describeEntries(entries)}`,
        );
        return `${nodes.sort()}` === `${operation.nodes.toSorted()}` ? 0 : "another tree";
      }
      case "lookup":
        return this.#lookup(operation.at);
      case "list":
        return describeEntries(this.#directory(operation.ino).entries);
      case "read":
        return Math.max(
          0,
          Math.min(operation.length, this.#file(operation.ino).size - operation.offset),
        );
      case "write": {
        const { ino, offset } = operation;
        this.#update(ino, { size: Math.max(this.#file(ino).size, offset + chosen) });
        return chosen;
      }
      case "seek":
      case "deallocate":
        this.#file(operation.ino);
        return 0;
      case "setAttributes":
        if (operation.changes.size !== undefined) this.#file(operation.ino);
        this.#update(operation.ino, { verifier: undefined, ...operation.changes });
        return 0;
      case "create":
        return this.#create(operation, chosen);
      case "truncateCreated":
        this.#update(chosen, { verifier: undefined, size: 0 });
        return chosen;
      case "link":
        this.#failIf(this.#node(operation.ino).type === "directory", "ISDIR");
        this.#failIf(this.#lookup(operation.at) !== 0, "EXIST");
        this.#setEntry(operation.at, operation.ino);
        return 0;
      case "remove":
        this.#remove(operation.at, operation.isDirectory);
        return 0;
      case "rename":
        this.#rename(operation.from, operation.to);
        return 0;
    }
  }

  #create({ at, node, isUnchecked }: Extract<Operation, { type: "create" }>, ino: number): Outcome {
    const existing = this.#lookup(at);
    if (existing !== 0) {
      const { type, verifier } = this.#node(existing);
      const isRepeat = verifier !== undefined && verifier === node.verifier;
      this.#failIf(type !== "file" || !(isUnchecked || isRepeat), "EXIST");
      return existing;
    }
    if (this.tree.has(ino)) return "an unused inode number";
    this.tree = new Map(this.tree).set(ino, { ...EMPTY, ...node, size: node.target?.length ?? 0 });
    this.#setEntry(at, ino);
    return ino;
  }

  #remove(at: Location, isDirectory: boolean): void {
    const ino = this.#lookup(at);
    this.#failIf(ino === 0 && this.errors.length === 0, "NOENT");
    if (ino === 0) return;
    const { type, entries } = this.#node(ino);
    this.#failIf(isDirectory !== (type === "directory"), isDirectory ? "NOTDIR" : "ISDIR");
    this.#failIf(entries.size > 0, "NOTEMPTY");
    this.#setEntry(at, 0);
    if (this.#listParents(ino).length === 0)
      this.tree = new Map([...this.tree].filter(([each]) => each !== ino));
  }

  #rename(from: Location, to: Location): void {
    const ino = this.#lookup(from);
    const replaced = this.#lookup(to);
    if (this.errors.length > 0) return;
    this.#failIf(ino === 0, "NOENT");
    if (ino === 0 || ino === replaced) return;
    this.#failIf(this.#contains(ino, to.directory), "INVAL");
    if (replaced !== 0) this.#remove(to, this.#node(ino).type === "directory");
    this.#setEntry(from, 0);
    this.#setEntry(to, ino);
  }

  #describe(ino: number): string {
    const node = this.#node(ino);
    if (node.type !== "directory")
      return describeAttributes({ nlink: this.#listParents(ino).length, ...node });
    const children = [...node.entries.values()].map((child) => this.#node(child));
    const nlink = 2 + children.filter(({ type }) => type === "directory").length;
    return describeAttributes({ ...node, nlink, size: children.length });
  }

  #lookup({ directory, name }: Location): number {
    const { entries } = this.#directory(directory);
    return name === ".." ? (this.#listParents(directory)[0] ?? ROOT) : (entries.get(name) ?? 0);
  }

  /** Returns the directory of each entry that refers to the node. */
  #listParents(ino: number): number[] {
    const parents: number[] = [];
    for (const [parent, { entries }] of this.tree)
      for (const child of entries.values()) if (child === ino) parents.push(parent);
    return parents;
  }

  #contains(ancestor: number, ino: number): boolean {
    return (
      ancestor === ino || this.#listParents(ino).some((parent) => this.#contains(ancestor, parent))
    );
  }

  #setEntry({ directory, name }: Location, ino: number): void {
    if (this.errors.length > 0) return;
    const entries = new Map(this.#node(directory).entries).set(name, ino);
    if (ino === 0) entries.delete(name);
    this.#update(directory, { entries });
  }

  #update(ino: number, changes: Partial<Node>): void {
    this.tree = new Map(this.tree).set(ino, { ...this.#node(ino), ...changes });
  }

  #directory(ino: number): Node {
    const node = this.#node(ino, "directory");
    this.#failIf(node.type !== "directory", "NOTDIR");
    return node;
  }

  #file(ino: number): Node {
    const node = this.#node(ino);
    this.#failIf(node.type !== "file", node.type === "directory" ? "ISDIR" : "INVAL");
    return node;
  }

  /** An empty node of the given type stands in for a missing one. */
  #node(ino: number, type: Node["type"] = "file"): Node {
    this.#failIf(!this.tree.has(ino), "STALE");
    return this.tree.get(ino) ?? { type, ...EMPTY };
  }

  #failIf(condition: boolean, code: string): void {
    if (condition) this.errors.push(code);
  }
}
