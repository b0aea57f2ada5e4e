import type { JSX } from "preact";

interface TabsProps {
  label: string;
  tabs: [id: string, title: string][];
  current: string;
  onSelect: (id: string) => void;
}

export function Tabs({ label, tabs, current, onSelect }: TabsProps): JSX.Element {
  const onKeyDown = (event: KeyboardEvent): void => {
    const step = { ArrowRight: 1, ArrowLeft: -1 }[event.key];
    if (!step) return;
    const next = (tabs.findIndex(([id]) => id === current) + step + tabs.length) % tabs.length;
    onSelect(tabs[next]?.[0] ?? current);
    ((event.currentTarget as HTMLElement).children[next] as HTMLElement).focus();
  };
  return (
    <div class="tabs" role="tablist" aria-label={label} onKeyDown={onKeyDown}>
      {tabs.map(([id, title]) => (
        <button
          key={id}
          role="tab"
          aria-selected={id === current}
          tabIndex={id === current ? 0 : -1}
          onClick={() => onSelect(id)}
        >
          {title}
        </button>
      ))}
    </div>
  );
}
