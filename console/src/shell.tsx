// What surrounds every page: which cluster this is, the navigation, and whether the data is current.
import { useEffect, useRef, useState } from "preact/hooks";
import { type Schemas, read, source } from "./api";
import { ClusterContext, byName, callerOf } from "./cluster";
import { clock, sentence } from "./format";
import { pageTimes, refresh, useLive, useLoad } from "./live";
import { type Place, usePlace } from "./location";
import { Audit } from "./pages/audit";
import { Events } from "./pages/events";
import { HistoryPage } from "./pages/history";
import { JobsPage } from "./pages/jobs";
import { Nodes } from "./pages/nodes";
import { Notifications } from "./pages/notifications";
import { Overview } from "./pages/overview";
import { Protection } from "./pages/protection";
import { Settings } from "./pages/settings";
import { VolumePage } from "./pages/volume";
import { Volumes } from "./pages/volumes";
import { Badge, HealthBadge, Notice, PageHead } from "./parts/basics";
import { severityTone } from "./parts/conditions";
import { Actions } from "./parts/dialog";
import { Icon } from "./parts/icon";
import { toggleTheme } from "./theme";

const PAGES = [
  { path: "", title: "Overview", icon: "overview", View: Overview },
  { path: "volumes", title: "Volumes", icon: "volume", View: Volumes },
  { path: "nodes", title: "Nodes", icon: "node", View: Nodes },
  { path: "protection", title: "Protection", icon: "shield", View: Protection },
  { path: "history", title: "History", icon: "history", View: HistoryPage },
  { path: "jobs", title: "Jobs", icon: "busy", View: JobsPage },
  { path: "events", title: "Events", icon: "events", View: Events },
  { path: "notifications", title: "Notifications", icon: "bell", View: Notifications },
  { path: "settings", title: "Settings", icon: "settings", View: Settings },
] as const;
/** The rest are behind More on a phone. */
const PHONE_PAGES = 4;

function Page({ place }: { place: Place }) {
  const View = PAGES.find(({ path }) => path === place.page)?.View;
  if (place.page === "volumes" && place.id) return <VolumePage key={place.id} place={place} id={place.id} />;
  if (place.page === "events" && place.id === "audit") return <Audit place={place} />;
  if (place.page === "settings" && place.id === "notifications") return <Notifications />; // for bookmarks
  return View ? <View place={place} /> : <PageHead title="No such page" about={<a href="#/">Go to the overview</a>} />;
}

function StateBadge({ health }: { health: Schemas["ClusterHealth"] }) {
  if (!health.needs_attention) return <HealthBadge health={health.health} />;
  return <Badge tone={severityTone(health.conditions?.[0]?.severity ?? "")}>{health.needs_person === false ? "planned work" : "needs attention"}</Badge>;
}

function Navigation({ page }: { page: string }) {
  const [isOpen, setOpen] = useState(false);
  return (
    <nav aria-label="Main" class={isOpen ? "open" : undefined}>
      {PAGES.map(({ path, title, icon }, i) => (
        <a href={`#/${path}`} class={i < PHONE_PAGES ? undefined : "further"} aria-current={path === page ? "page" : undefined} onClick={() => setOpen(false)}>
          <Icon name={icon} />
          {title}
        </a>
      ))}
      <button class="plain" aria-label="More pages" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        <Icon name={isOpen ? "down" : "up"} />
        More
      </button>
    </nav>
  );
}

/** In one order, whichever node answers. */
async function readHealth(): Promise<Schemas["ClusterHealth"]> {
  const health = await read(source("/v1/health/cluster", { query: { cached: true } }));
  return { ...health, nodes: health.nodes.toSorted(byName), pools: health.pools.toSorted((a, b) => byName(a, b) || a.id.localeCompare(b.id)) };
}

export function Shell({ session, onLogout }: { session: Schemas["Session"]; onLogout: () => void }) {
  const place = usePlace();
  const main = useRef<HTMLElement>(null);
  const { data: health, error, updated } = useLoad("health", readHealth, 2000, { ignoreNews: true, isShared: true });
  const name = useLive(source("/v1/cluster", {}), 600_000, { ignoreNews: true }).data?.name || session.node;

  const news = health && JSON.stringify([health.revision, health.volume_counts, health.problems.map(({ status }) => status.rebuild_percent), !error]);
  const seen = useRef(news);
  useEffect(() => {
    if (seen.current) refresh(false);
    seen.current = news;
  }, [news]);
  useEffect(() => {
    document.title = [PAGES.find(({ path }) => path === place.page)?.title, name, "Oxbow"].filter(Boolean).join(" · ");
  }, [place.page, place.id, name]);
  // The page's oldest part. Two pages are drawn from the cluster's health.
  const [shownAt, setShownAt] = useState<number>();
  useEffect(() => {
    const times = [...pageTimes(), ...(updated && ["", "nodes"].includes(place.page) ? [updated] : [])];
    setShownAt(error && times.length ? Math.min(...times) : undefined);
  }, [error, updated, place.page, place.id]);
  // A new page starts at its top, for the keyboard and screen readers too.
  const isFirst = useRef(true);
  useEffect(() => {
    if (!isFirst.current) main.current?.focus({ preventScroll: true });
    isFirst.current = false;
    scrollTo(0, 0);
  }, [place.page, place.id]);

  return (
    <ClusterContext.Provider value={{ session, health }}>
      <div class="shell">
        <header>
          <button class="skip" onClick={() => main.current?.focus()}>
            Skip to content
          </button>
          <a class="brand" href="#/">
            <img src="icon.svg" alt="" />
            <span>
              <strong>Oxbow</strong>
              <small>{name}</small>
            </span>
          </a>
          <Navigation page={place.page} />
          <div class="account">
            {health && (
              <a href="#/">
                {error ? <Badge tone="unknown">stale</Badge> : <StateBadge health={health} />}
              </a>
            )}
            <small>
              {callerOf(session) && <strong>{callerOf(session)}</strong>}
              {session.role === "read" ? "read-only" : session.role}
            </small>
            <button class="plain" aria-label="Switch between light and dark" onClick={toggleTheme}>
              <Icon name="theme" />
            </button>
            {session.has_token !== false && <button onClick={onLogout}>Log out</button>}
          </div>
        </header>
        <main ref={main} tabIndex={-1} class={error ? "stale" : undefined}>
          {error && (
            <div class="banner" role="alert">
              <Notice tone="warn">
                <strong>{shownAt ? `Stale: this is how things were at ${clock(shownAt)}.` : "This page has no current data."}</strong>{" "}
                {sentence(error.message)} Trying again.
              </Notice>
            </div>
          )}
          <Page place={place} />
        </main>
        <Actions />
      </div>
    </ClusterContext.Provider>
  );
}
