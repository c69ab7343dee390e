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
}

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
    this.remove(details.name);
    const subject = { ...details, id: `id${++this.#uniqueCount}`, items };
    this.image = { ...this.image, subjects: [...this.image.subjects, subject] };
  }

  remove(name: string): void {
    const subjects = this.image.subjects.filter((each) => each.name !== name);
    this.image = { ...this.image, subjects };
  }

  /** Changes one item of each subject. */
  write(): void {
    const subjects = this.image.subjects.map(({ items, ...subject }) => {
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
        return await body(openImage(env, subject, atMs, advance));
      },
    };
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
  advance: () => Promise<string>,
): Source {
  const { name, id, items } = subject;
  let timeline: string | undefined;
  const listChunks = async (page: number) => {
    timeline ??= await advance();
    const { change, data } = assertDefined(items[page], "the page's item");
    const origin = `${id} ${timeline} ${change}`;
    return [{ position: page * PAGE_CHUNKS, origin, read: () => readItem(env, subject, data) }];
  };
  return { name, kind: "complete", createdMs, size: items.length * PAGE_SIZE, listChunks };
}
