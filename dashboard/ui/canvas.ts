/** Sizes and theme colors for components that draw on a canvas, where CSS does not apply. */
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { Store, useStore } from "../client/store.ts";

/** Returns the current value of a CSS color variable, such as "--accent". */
export type Palette = (variable: string) => string;

function createPalette(): Palette {
  const colors = new Map<string, string>();
  return (variable) => {
    const color = colors.get(variable) ?? resolveColor(variable);
    colors.set(variable, color);
    return color;
  };
}

/** `light-dark()` is resolved only when an element uses the color. */
function resolveColor(variable: string): string {
  const probe = document.body.appendChild(document.createElement("i"));
  probe.style.color = `var(${variable})`;
  const { color } = getComputedStyle(probe);
  probe.remove();
  return color;
}

const palette = new Store(createPalette());
const replacePalette = () => palette.set(createPalette());
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", replacePalette);
new MutationObserver(replacePalette).observe(document.documentElement, {
  attributeFilter: ["style"],
});

/** Returns a different function whenever the theme changes. */
export function usePalette(): Palette {
  return useStore(palette);
}

/** Returns a ref and the width of its element, which is 0 during the first render. */
export function useWidth() {
  const ref = useRef<HTMLDivElement>(null);
  const [width, setWidth] = useState(0);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) =>
      setWidth(Math.floor(entry?.contentRect.width ?? 0)),
    );
    if (ref.current !== null) observer.observe(ref.current);
    return () => observer.disconnect();
  }, []);
  return [ref, width] as const;
}
