// An API call as what its caller did. $1 and $2 stand for the parts of the path that are *, and $3 for the name in the body.
const PHRASES = `
GET backups/*/data               read backup $1
GET snapshots/*/data             read snapshot $1
GET cluster/ticket               get the join token
PUT tokens/*                     create token $1
DELETE tokens/*                  revoke token $1
POST login-links                 create a login link
POST session                     log in
DELETE session                   log out
POST sso/login                   begin a single sign-on
POST sso/session                 log in
PATCH sso                        change single sign-on
DELETE sso                       turn single sign-on off
POST pools                       create pool $3
POST pools/import                import a pool
POST pools/*/export              export pool $1
POST pools/*/grow                grow pool $1
POST pools/*/measure             measure pool $1
POST pools/*/check               check pool $1
DELETE pool-records/*/errors     clear the errors of pool $1
PATCH pool-records/*             tag or evacuate pool $1
POST volumes                     create volume $3
PATCH volumes/*                  rename or grow volume $1
DELETE volumes/*                 delete volume $1
DELETE trash/*                   purge $1 from the trash
POST trash/*/undelete            undelete $1
POST volumes/*/flatten           flatten $1
DELETE volumes/*/flatten         stop flattening $1
POST volumes/*/revert            revert $1 to a snapshot
POST volumes/*/undo-revert       undo a revert of $1
PUT volumes/*/copies/*           add a replica of $1 in $2
DELETE volumes/*/copies/*        remove the replica of $1 in $2
POST volumes/*/copies/*/move     move the replica of $1 out of $2
PUT volumes/*/limits             set the limits of $1
POST volumes/*/scrub             scrub $1
DELETE volumes/*/scrub           stop the scrub of $1
POST volumes/*/accept-damage     accept the damage in $1
POST volumes/*/salvage           salvage $1, or see what that would lose
PATCH volumes/*/wish             change the placement of $1
PATCH volumes/*/labels           change the labels of $1
PUT volumes/*/claim              set the claim of $1
POST volumes/*/move              move the primary of $1
DELETE volumes/*/pin             unpin the primary of $1
PUT volumes/*/hosts/*            allow host $2 to use $1
DELETE volumes/*/hosts/*         disallow host $2 for $1
DELETE volumes/*/hosts           clear the allowed hosts of $1
POST volumes/*/lease             take the lease of $1
DELETE volumes/*/lease           revoke the lease of $1
POST volumes/*/lease/release     release the lease of $1
DELETE volumes/*/reservation     clear the reservation of $1
PUT volumes/*/share/*            share $1 with $2
DELETE volumes/*/share/*         stop sharing $1 with $2
POST volumes/*/trim              trim $1
POST volumes/*/attached          attach $1
POST volumes/*/detached          detach $1
PUT attachments/*/*              attach $1 on $2
DELETE attachments/*/*           detach $1 on $2
POST ublk                        attach a volume
POST ublk/*/detach               detach $1
POST volumes/*/snapshots         take snapshot $3 of $1
PATCH volumes/*/snapshot-cap     set the snapshot cap of $1
PATCH snapshots/*                rename snapshot $1
DELETE snapshots/*               delete snapshot $1
POST snapshots/*/clone           clone $1 as volume $3
POST snapshot-groups             take group snapshot $3
DELETE snapshot-groups/*         delete group snapshot $1
PUT freezes/*                    freeze file systems
DELETE freezes/*                 thaw file systems
POST schedules                   create schedule $3
PUT schedules/*                  set schedule $1
PATCH schedules/*                change schedule $1
DELETE schedules/*               delete schedule $1
POST schedules/*/run             run schedule $1
POST targets                     add target $3
PATCH targets/*                  change target $1
DELETE targets/*                 remove target $1
POST targets/*/check             test target $1
PUT targets/*/standby            keep standbys of the volumes in target $1
DELETE targets/*/standby         stop making standbys for target $1
POST targets/*/standby/refresh   update the names of the standbys of target $1
PUT readers/*                    report a mounted snapshot or backup
DELETE readers/*                 report the end of a mount
POST volumes/*/backups           start backup $3 of $1
DELETE backups/*                 delete backup $1
POST backups/*/restore           restore $1 as volume $3
POST volumes/*/restore           restore $1 from a backup
POST volumes/*/promote           promote $1
POST volumes/*/demote            demote $1
POST restore-plan                restore all volumes of a target
POST recoveries                  promote or demote volumes
POST backup-verifications        verify backups
POST imports                     begin to import volume $3
PUT imports/*/data               write to the import of $1
POST imports/*/commit            complete the import of $1
DELETE imports/*                 cancel the import of $1
POST exports                     begin an export
DELETE exports/*                 end an export
PUT jobs/rate                    throttle a node's jobs
PATCH jobs/*                     throttle a job
DELETE jobs/*                    cancel a job
PATCH nodes/*                    change node $1
DELETE nodes/*                   remove node $1
POST cluster                     create the cluster
PUT cluster                      create or join a cluster
DELETE cluster                   leave the cluster
POST cluster/recover             recover the metastore
POST cluster/readdress           change the nodes' addresses
POST cluster/rotate-secret       rotate the cluster's secret
POST cluster/rebalance           start a rebalance
DELETE cluster/rebalance         stop a rebalance
PATCH cluster/settings           change the cluster's settings
POST metastore/rebuild           rebuild the metastore, or see what that would do
POST master-keys/rotate          rotate the master keys
PUT channels/*                   set channel $1
PATCH channels/*                 change channel $1
DELETE channels/*                remove channel $1
POST channels/*/test             test channel $1`
  .trim()
  .split("\n")
  .map((line) => line.split(/ {2,}/) as [string, string])
  .map(([call, phrase]) => [new RegExp(`^${call.replace(" ", " /v1/").replaceAll("*", "([^/]+?)")}(?:: (?<name>.*))?$`), phrase] as const);

function decoded(part = ""): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

/** From "POST /v1/volumes: db". Undefined for a call that only programs make. */
export function callText(call: string): string | undefined {
  const [pattern, phrase] = PHRASES.find(([each]) => each.test(call)) ?? [];
  const found = pattern?.exec(call);
  if (!found) return undefined;
  return phrase?.replace(/ \$(\d)/g, (_, index: string) => ` ${index === "3" ? (found.groups?.name ?? "") : decoded(found[Number(index)])}`.trimEnd());
}
