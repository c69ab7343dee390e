/** Sends four-letter commands to a ZooKeeper server. */
import { connect } from "node:net";

const TIMEOUT_MS = 2_000;

/** Returns the response, or an empty string if there was none. */
export function fourLetterWord(port: number, word: string, host = "127.0.0.1"): Promise<string> {
  return new Promise((resolve) => {
    let response = "";
    const socket = connect({ host, port });
    socket.setTimeout(TIMEOUT_MS, () => socket.destroy());
    socket.on("connect", () => socket.write(word));
    socket.on("data", (chunk) => {
      response += chunk.toString("latin1");
    });
    // "close" follows and resolves with an empty response.
    socket.on("error", () => {});
    socket.on("close", () => resolve(response));
  });
}

/** Returns "standalone", "leader" or "follower", or undefined if the server is not serving. */
export async function serverMode(port: number, host?: string): Promise<string | undefined> {
  return /^Mode: (\S+)/m.exec(await fourLetterWord(port, "srvr", host))?.[1];
}
