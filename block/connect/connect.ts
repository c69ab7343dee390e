/** Connects the volume library to a cluster. */
import {
  type ConnectionOptions,
  ServiceConnection,
} from "../../cluster/client/service-connection.ts";
import { BLOCK_SERVICE } from "../volume/environment.ts";
import { Volumes } from "../volume/volumes.ts";
import { ZnodeWakeups } from "./wakeups.ts";

/** Wait for `client.ready()` before using `volumes`. */
export class BlockConnection extends ServiceConnection {
  readonly volumes: Volumes;
  readonly #wakeups: ZnodeWakeups;

  constructor(options: ConnectionOptions) {
    super(BLOCK_SERVICE, options);
    this.#wakeups = new ZnodeWakeups(options.zookeeper, options.log);
    this.volumes = new Volumes({ ...this.fencing, wakeups: this.#wakeups });
  }

  /** Close all attachments first. */
  override close(): Promise<void> {
    this.#wakeups.stop();
    return super.close();
  }
}
