/** Extended attributes (RFC 8276). Names are sent and stored without Linux's prefix "user.". */
import type { XattrChange } from "../core/types.ts";
import { paddingOf } from "../rpc/xdr.ts";
import type { CompoundContext, Implementations } from "./context.ts";
import { changeInfoOf } from "./namespace-operations.ts";
import type { OperationName } from "./protocol.ts";
import { StatusError } from "./status.ts";

/** The size of a listing without names: cookie, number of names and EOF flag. */
const LISTING_OVERHEAD = 8 + 4 + 4;
const MUST_EXIST = { either: undefined, create: false, replace: true };

export const XATTR_OPERATIONS = {
  async getxattr(context, { name }) {
    const found = (await readXattrs(context)).find(({ item }) => item.name === name);
    if (found === undefined) throw new StatusError("NOXATTR");
    return { value: found.item.value };
  },

  async listxattrs(context, { cookie, count }) {
    const remaining = (await readXattrs(context)).filter(({ key }) => key > cookie);
    let space = Math.min(count, context.room) - LISTING_OVERHEAD;
    const page = remaining.filter(({ item: { name } }) => {
      space -= 4 + name.length + paddingOf(name.length);
      return space >= 0;
    });
    if (space < 0 && page.length === 0) throw new StatusError("TOOSMALL");
    const names = page.map(({ item }) => item.name);
    return { cookie: page.at(-1)?.key ?? cookie, names, isEnd: space >= 0 };
  },

  setxattr: (context, { how, name, value }) =>
    changeXattr(context, "setxattr", { name, value, mustExist: MUST_EXIST[how] }),

  removexattr: (context, { name }) =>
    changeXattr(context, "removexattr", { name, value: undefined }),
} satisfies Implementations;

function readXattrs(context: CompoundContext) {
  if (context.file.exported === undefined) throw new StatusError("NOTSUPP");
  return context.query((tree, caller, ino) => tree.readXattrs(caller, ino));
}

async function changeXattr(context: CompoundContext, name: OperationName, change: XattrChange) {
  const { file } = await context.modify(name, (files, caller, ino) =>
    files.changeXattr(caller, ino, change),
  );
  context.inode = file?.after;
  return { changeInfo: changeInfoOf(file) };
}
