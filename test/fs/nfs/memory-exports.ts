/** Exports of in-memory file systems. */
import { utf8 } from "../../../cluster/base/bytes.ts";
import type { FileSystem } from "../../../fs/core/file-system.ts";
import type { FileSystemOptions } from "../../../fs/core/types.ts";
import type { Export, ExportOptions, ExportTable } from "../../../fs/nfs/exports.ts";
import { FakeClient } from "../../gateway/store/fake-cluster.ts";
import { MemoryStorage } from "../core/fixture.ts";

export class MemoryExport implements Export {
  readonly name: string;
  readonly id: string;
  readonly secret = utf8("secret");
  readonly writeVerifier = 7n;
  readonly storage = new MemoryStorage();
  readonly objects = new FakeClient(this.storage.cluster);
  options: ExportOptions = { clients: ["127.0.0.0/8"], isReadOnly: false, squashesRoot: false };
  opened: Promise<FileSystem>;

  constructor(name: string, options?: Partial<FileSystemOptions>) {
    this.name = name;
    this.id = `id-${name}`;
    this.opened = this.storage.open({ client: this.objects, ...options });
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

export function tableOf(exports: readonly Export[]): ExportTable {
  return {
    findByName: (name) => exports.find((each) => each.name === name),
    findById: (id) => exports.find((each) => each.id === id),
    list: () => exports,
  };
}
