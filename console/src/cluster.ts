// What every page knows: who is logged in, and the cluster's health.
import { createContext } from "preact";
import { useContext } from "preact/hooks";
import type { Pool, Role, Schemas } from "./api";

export interface Cluster {
  session: Schemas["Session"];
  /** Undefined until the first answer. */
  health?: Schemas["ClusterHealth"];
}

export const ClusterContext = createContext<Cluster>(undefined as never);
export const useCluster = () => useContext(ClusterContext);

export const byName = (a: { name: string }, b: { name: string }) => a.name.localeCompare(b.name, "en", { numeric: true });

const ROLES: Role[] = ["read", "operate", "admin"];

export function useMay(role: Role): boolean {
  return ROLES.indexOf(useCluster().session.role) >= ROLES.indexOf(role);
}

/** A pool that cannot be asked has only its record in the metastore. */
export function spaceOf(pool: Pool): { total: number; used: number; free: number } {
  const total = pool.space?.total_bytes ?? pool.record?.size_bytes ?? 0;
  const free = pool.space?.free_bytes ?? pool.record?.free_bytes ?? 0;
  return { total, free, used: Math.max(0, total - free) };
}

/** Empty after a login link, which names nobody. */
export const callerOf = ({ user, caller, who, is_session }: Schemas["Session"]) => user || (is_session ? "" : (who ?? caller));
