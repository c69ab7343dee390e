/** Models of buckets, volumes and file systems, whose counters repeat after a rollback. */
import type { BackupSubject, OpenTree } from "../../../admin/backup/subjects/provider.ts";
import { formatSeriesName } from "../../../admin/backup/subjects.ts";
import type { Source } from "../../../admin/repository/image-writer.ts";
import type { Repository } from "../../../admin/repository/repository.ts";
import { advanceTimeline } from "../../../admin/repository/rollback-marker.ts";
import { PAGE_CHUNKS, PAGE_SIZE } from "../../../admin/repository/series.ts";
import type { HistoryKind } from "../../../admin/view/history.ts";
import type { Catalog } from "../../../block/volume/catalog.ts";
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { EMPTY_BYTES, utf8 } from "../../../cluster/base/bytes.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { type Prng, randomBetween, randomInt } from "../../../cluster/base/prng.ts";
import { type SimEnv, sleepRandom } from "../engine/process.ts";
import type { BackupOracle } from "./oracle.ts";

/** The tree writer reads items of this size one at a time. */
const LARGE_ITEM_BYTES = 32 << 20;
const LARGE_READ_MS = 500;
const REQUEST_MS = 5;
const VOLUME_MARKER = "timeline";

export interface Subject {
  readonly kind: HistoryKind;
  readonly name: string;
  readonly id: string;
  readonly createdMs: number;
  readonly isLarge: boolean;
  /** Replaces the size that the subject reports. */
  readonly measuredBytes?: number;
  /** A backup sees `change`, which a rollback resets. `data` never repeats. */
  readonly items: readonly { readonly change: number; readonly data: string }[];
  /** An idle subject is never written, so its backups keep reusing the same objects. */
  readonly isIdle?: boolean;
  /** The snapshot from which this volume's clones are made. */
  readonly snapshot?: Snapshot;
  /** The snapshots from which this volume descends, oldest first. */
  readonly ancestors?: readonly Snapshot[];
}

/** `name` is that of the snapshot's shared series. It repeats after a rollback. */
type Snapshot = Pick<Subject, "name" | "items">;

type OmapEntries = readonly { readonly key: Uint8Array; readonly value: Uint8Array }[];

/** All that an image of the OSDs contains. It is immutable, so each reference is a snapshot. */
interface Image {
  readonly subjects: readonly Subject[];
  readonly markers: Readonly<Record<string, OmapEntries>>;
}

export const describeContents = ({ items }: Subject) => items.map(({ data }) => data).join();
export const seriesOf = ({ kind, name }: Subject) => formatSeriesName(kind, name);

export class ModelSubjects {
  image: Image = { subjects: [], markers: {} };
  /** The IDs of the subjects with a hold or a snapshot. */
  readonly heldIds = new Set<string>();
  readonly #prng: Prng;
  readonly #oracle: BackupOracle;
  #uniqueCount = 0;
  #treeMarkerCount = 0;

  constructor(prng: Prng, oracle: BackupOracle) {
    this.#prng = prng;
    this.#oracle = oracle;
  }

  /** Replaces any subject of that name. */
  create(details: Omit<Subject, "id" | "items">, itemCount = randomBetween(this.#prng, 1, 10)) {
    const items = Array.from({ length: itemCount }, () => this.#createItem(0));
    this.#store({ ...details, id: `id${++this.#uniqueCount}`, items });
  }

  /** Does nothing unless the parent is a volume. Replaces any subject with the clone's name. */
  clone(parentName: string, details: Omit<Subject, "kind" | "id" | "items">): void {
    const parent = this.image.subjects.find(({ name }) => name === parentName);
    if (parent?.kind !== "volume") return;
    const { kind, snapshot = { name: `${parent.id}.0`, items: parent.items } } = parent;
    const ancestors = [...(parent.ancestors ?? []), snapshot];
    this.#store({ ...parent, snapshot });
    this.#store({
      ...details,
      kind,
      id: `id${++this.#uniqueCount}`,
      items: snapshot.items,
      ancestors,
    });
  }

  flatten(name: string): void {
    const subject = this.image.subjects.find((each) => each.name === name);
    if (subject) this.#store({ ...subject, ancestors: [] });
  }

  remove(name: string): void {
    const subjects = this.image.subjects.filter((each) => each.name !== name);
    this.image = { ...this.image, subjects };
  }

  /** Changes one item of each subject that is not idle. */
  write(): void {
    const subjects = this.image.subjects.map(({ items, ...subject }) => {
      if (subject.isIdle) return { ...subject, items };
      const index = randomInt(this.#prng, items.length);
      const item = this.#createItem((items[index]?.change ?? 0) + 1);
      return { ...subject, items: items.with(index, item) };
    });
    this.image = { ...this.image, subjects };
  }

  /** Runs the production code on a model of the marker's object. */
  advanceTimeline(env: SimEnv<never>, repository: Repository, name: string): Promise<string> {
    const operate = async ([step]: Parameters<Catalog["operate"]>[0]) => {
      await sleepRandom(env, REQUEST_MS);
      const { markers } = this.image;
      if (step?.type === "setOmapValues" && name !== VOLUME_MARKER) this.#treeMarkerCount += 1;
      if (step?.type === "setOmapValues")
        this.image = { ...this.image, markers: { ...markers, [name]: step.entries } };
      return { type: "done", results: [{ type: "entries", entries: markers[name] ?? [] }] };
    };
    return advanceTimeline({ operate: operate as unknown as Catalog["operate"] }, repository, name);
  }

  open(env: SimEnv<never>, listed: Subject, repository: Repository | undefined): BackupSubject {
    const { kind, name, id, createdMs, isLarge, items } = listed;
    const cloned = this.#listCloned(listed);
    const capture = async () => {
      await sleepRandom(env, REQUEST_MS);
      const subject = this.image.subjects.find((each) => each.id === id);
      if (subject === undefined) throw new OperationError("NOT_FOUND", "injected removal");
      this.heldIds.add(id);
      const atMs = this.#oracle.addInstant(seriesOf(subject), env.clock, describeContents(subject));
      return { subject, atMs, markerCount: this.#treeMarkerCount };
    };
    let held: Awaited<ReturnType<typeof capture>> | undefined;
    const hold = async () => {
      held ??= await capture();
    };
    return {
      ...{ name, id, createdMs, ...(kind === "bucket" && { hold }) },
      shared: cloned.map((each) => each.name),
      measure: async () => listed.measuredBytes ?? items.length * (isLarge ? LARGE_ITEM_BYTES : 1),
      release: async () => {
        held = undefined;
        this.heldIds.delete(id);
      },
      withSource: async (_, body) => {
        const { subject, atMs, markerCount } =
          kind === "bucket" ? assertDefined(held, "a hold") : await capture();
        const checkMarker = () =>
          assert(this.#treeMarkerCount > markerCount, "a marker must follow the source's instant");
        if (kind !== "volume") return await body(openTree(env, subject, atMs, checkMarker));
        const advance = () =>
          this.advanceTimeline(env, assertDefined(repository, "the repository"), VOLUME_MARKER);
        return await body(openImage(env, subject, atMs, cloned, advance));
      },
    };
  }

  #store(subject: Subject): void {
    this.remove(subject.name);
    this.image = { ...this.image, subjects: [...this.image.subjects, subject] };
  }

  /** Returns the snapshots in a volume's lineage that have clones. */
  #listCloned({ ancestors = [], snapshot }: Subject): readonly Snapshot[] {
    const hasClones =
      snapshot && this.image.subjects.some((each) => each.ancestors?.includes(snapshot));
    return hasClones ? [...ancestors, snapshot] : ancestors;
  }

  #createItem(change: number) {
    return { change, data: `data${++this.#uniqueCount}` };
  }
}

async function readItem(env: SimEnv<never>, { isLarge }: Subject, data: string) {
  await sleepRandom(env, isLarge ? LARGE_READ_MS : REQUEST_MS);
  return utf8(data);
}

function openTree(
  env: SimEnv<never>,
  subject: Subject,
  createdMs: number,
  onList: () => void,
): OpenTree {
  const items = subject.items.map(({ change, data }, index) => ({
    key: `${index}`.padStart(4, "0"),
    value: utf8(`${change}`),
    size: subject.isLarge ? LARGE_ITEM_BYTES : 1,
    read: () => readItem(env, subject, data),
  }));
  return {
    ...{ createdMs, scope: subject.id, header: EMPTY_BYTES },
    listItems() {
      onList();
      return [items];
    },
    readVersion: async () => subject.items.map(({ change }) => change).join(),
    describeItem: ({ key }) => key,
    // The oracle compares all of the backup.
    prove: async () => {},
  };
}

/** Each item is the first chunk of a page. */
function openImage(
  env: SimEnv<never>,
  subject: Subject,
  createdMs: number,
  cloned: readonly Snapshot[],
  advance: () => Promise<string>,
): Source {
  const { name, id, items } = subject;
  let advanced: Promise<string> | undefined;
  const listChunks = async (page: number) => {
    advanced ??= advance();
    const timeline = await advanced;
    const { change, data } = assertDefined(items[page], "the page's item");
    const origin = `${id} ${timeline} ${change}`;
    const shared = cloned.find((each) => each.items[page]?.data === data)?.name;
    return [
      { position: page * PAGE_CHUNKS, origin, shared, read: () => readItem(env, subject, data) },
    ];
  };
  const shared = cloned.map((each) => each.name);
  return { name, kind: "complete", shared, createdMs, size: items.length * PAGE_SIZE, listChunks };
}
