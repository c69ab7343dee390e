/** Exports of in-memory file systems. */
import { randomBytes } from "node:crypto";
import { utf8 } from "../../../cluster/base/bytes.ts";
import type { Clock } from "../../../cluster/base/clock.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import type { FileSystemOptions } from "../../../fs/core/types.ts";
import type { Export, ExportOptions, ExportTable } from "../../../fs/nfs/exports.ts";
import { StateTable } from "../../../fs/state/state-table.ts";
import { FakeClient, FakeClock } from "../../gateway/store/fake-cluster.ts";
import { MemoryStorage } from "../core/fixture.ts";
import { MemoryRecords } from "../state/memory-records.ts";

export class MemoryExport implements Export {
  readonly name: string;
  readonly id: string;
  readonly secret = utf8("secret");
  readonly storage = new MemoryStorage();
  readonly objects = new FakeClient(this.storage.cluster);
  options: ExportOptions = { clients: ["127.0.0.0/8"], isReadOnly: false, squashesRoot: false };
  recoveredAtMs = Number.NEGATIVE_INFINITY;
  state: StateTable | undefined;
  opened: Promise<FileSystem>;

  constructor(name: string, options?: Partial<FileSystemOptions>) {
    this.name = name;
    this.id = `id-${name}`;
    const isRetained = (ino: number) => this.state?.isRetained(this.id, ino) ?? false;
    this.opened = this.storage.open({ client: this.objects, isRetained, ...options });
  }

  fileSystem(): Promise<FileSystem> {
    return this.opened;
  }

  capacity() {
    return { totalBytes: 2 ** 40, freeBytes: 2 ** 39, totalFiles: 1_000, freeFiles: 900 };
  }

  configure(changes: Partial<ExportOptions>): void {
    this.options = { ...this.options, ...changes };
  }
}

export function tableOf(exports: readonly MemoryExport[], clock: Clock = new FakeClock()) {
  const records = new MemoryRecords();
  const findById = (id: string) => exports.find((each) => each.id === id);
  const load = async (): Promise<StateTable> => {
    const table = await StateTable.load({
      clock,
      log: SILENT_LOG,
      store: records,
      randomBytes,
      leaseMs: () => 20_000,
      onReleased: (id, ino) => void findById(id)?.opened.then((files) => files.releaseOrphans(ino)),
    });
    for (const each of exports) each.state = table;
    return table;
  };
  let state: Promise<StateTable> | undefined;
  const table: ExportTable = {
    findByName: (name) => exports.find((each) => each.name === name),
    findById,
    list: () => [...exports],
    state: () => (state ??= load()),
  };
  /** The next version 4 call loads the state from the records, as after a failover. */
  const closeState = async (): Promise<void> => {
    (await state)?.close();
    state = undefined;
  };
  return { records, closeState, ...table };
}
