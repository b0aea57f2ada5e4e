import { computed, effect, signal } from "@preact/signals";
import { persistSignal } from "../data/hooks";

const preference = matchMedia("(prefers-color-scheme: dark)");
const prefersDark = signal(preference.matches);
preference.addEventListener("change", () => (prefersDark.value = preference.matches));

/** Null follows the system. */
const chosen = persistSignal<"dark" | "light" | null>("greylag:theme", null);

export const isDark = computed(() => (chosen.value ? chosen.value === "dark" : prefersDark.value));

export function toggleTheme(): void {
  const wantsDark = !isDark.value;
  chosen.value = wantsDark === prefersDark.value ? null : wantsDark ? "dark" : "light";
}

effect(() => {
  document.documentElement.dataset.theme = isDark.value ? "dark" : "light";
});
