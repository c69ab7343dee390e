/** Filters a list as the user types, and bounds the number of matches that are rendered. */
import { SearchX } from "lucide";
import { formatCount } from "../../cluster/base/format.ts";
import { useInput } from "./controls.tsx";
import { Empty } from "./layout.tsx";

const MAX_SHOWN_MATCHES = 200;

interface SearchOptions<Item> {
  readonly label: string;
  readonly items: readonly Item[];
  /** An item matches if this text contains every word of the search, ignoring case. */
  readonly textOf: (item: Item) => string;
  readonly initial?: string;
}

/** `footer` belongs below the matches. It says that there are none, or more than are shown. */
export function useSearch<Item>({ label, items, textOf, initial }: SearchOptions<Item>) {
  const search = useInput(initial);
  const words = search.value.toLowerCase().split(" ");
  const all = items.filter((item) => {
    const text = textOf(item).toLowerCase();
    return words.every((word) => text.includes(word));
  });
  const matches = all.slice(0, MAX_SHOWN_MATCHES);
  const input = <input type="search" aria-label={label} placeholder={label} {...search} />;
  const footer =
    all.length === 0 && items.length > 0 ? (
      <Empty icon={SearchX} title="No matches" description="Try a shorter or different search." />
    ) : (
      all.length > matches.length && (
        <p class="muted">
          Showing the first {matches.length} of {formatCount(all.length)}. Search to find the
          others.
        </p>
      )
    );
  return { input, matches, footer };
}
