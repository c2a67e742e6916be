// Icons. Each health has a shape of its own, so that none is told by colour alone.
const CIRCLE = "M12 3a9 9 0 1 0 0 18 9 9 0 0 0 0-18z";
const SHAPES = {
  good: `${CIRCLE}M8 12.5l3 3 5-6`,
  busy: "M20 11a8 8 0 0 0-14.5-4M4 13a8 8 0 0 0 14.5 4M5 3v4.5h4.5M19 21v-4.5h-4.5",
  warn: "M12 3.5l9.5 16.5h-19zM12 10v4.5M12 17.2v.1",
  bad: "M8.3 3h7.4L21 8.3v7.4L15.7 21H8.3L3 15.7V8.3zM9 9l6 6M15 9l-6 6",
  unknown: `${CIRCLE}M9.5 9.5a2.5 2.5 0 1 1 3.6 2.3c-.8.4-1.1 1-1.1 1.7M12 16.7v.1`,
  info: `${CIRCLE}M12 11v5M12 7.8v.1`,
  overview: "M3 12h4l3-8 4 16 3-8h4",
  volume: "M4 6c0-4 16-4 16 0s-16 4-16 0v12c0 4 16 4 16 0V6M4 12c0 4 16 4 16 0",
  node: "M3 4h18v7H3zM3 13h18v7H3zM7 7.5h.1M7 16.5h.1",
  shield: "M12 3l8 3v6c0 4.5-3.5 7.5-8 9-4.5-1.5-8-4.5-8-9V6z",
  events: "M9 6h12M9 12h12M9 18h12M4 6h.1M4 12h.1M4 18h.1",
  history: `${CIRCLE}M12 7v5l3.5 2`,
  bell: "M4 17c1.5-1.5 2-3 2-7a6 6 0 0 1 12 0c0 4 .5 5.5 2 7zM10 20.5h4",
  settings: "M4 7h9M17 7h3M15 4.5v5M4 17h3M11 17h9M9 14.5v5",
  host: "M3 4h18v12H3zM8 20h8M12 16v4",
  snapshot: "M3 8h4l2-3h6l2 3h4v11H3zM12 10a3 3 0 1 0 0 6 3 3 0 0 0 0-6z",
  backup: "M3 4h18v5H3zM5 9v11h14V9M10 13h4",
  copy: "M9 9h11v11H9zM5 15H4V4h11v1",
  theme: `${CIRCLE}M12 3v18M12 8l4-3M12 13l8-5M12 18l8.5-5`,
  down: "M6 9l6 6 6-6",
  up: "M6 15l6-6 6 6",
  close: "M6 6l12 12M18 6L6 18",
};

export type IconName = keyof typeof SHAPES;

export function Icon({ name }: { name: IconName }) {
  return (
    <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">
      <path d={SHAPES[name]} />
    </svg>
  );
}
