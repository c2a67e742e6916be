"""The plugin's command line."""
from __future__ import annotations

import argparse
import os
import signal
import sys

from . import adopt, console, reclaim, rollback
from .cluster import Failure, connected

VERBS = {"adopt": adopt.run, "console": console.run, "reclaim": reclaim.run, "restore": rollback.run, "rollback": rollback.run}
KUBECTL_OPTIONS = ("--context", "--kubeconfig", "--as", "--as-group")
EPILOG = """Any other command runs in a storage pod, such as `kubectl oxbow volume list`. `kubectl oxbow help` lists those.
Every command takes kubectl's --context, --kubeconfig, --as and --as-group, and --on NODE to choose the storage pod.
Set OXBOW_NAMESPACE if Oxbow's namespace is not found."""


def parser_make() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="kubectl oxbow", epilog=EPILOG, formatter_class=argparse.RawDescriptionHelpFormatter)
    verbs = parser.add_subparsers(dest="verb", required=True, metavar="COMMAND")

    def verb_add(name: str, summary: str) -> argparse.ArgumentParser:
        return verbs.add_parser(name, help=summary, description=summary, allow_abbrev=False)

    move = verb_add("adopt", "move claims from another driver to Oxbow, under their names")
    move.add_argument("claims", nargs="*", metavar="NAMESPACE/CLAIM")
    move.add_argument("--class", dest="old_class", metavar="CLASS", help="all claims of this StorageClass")
    move.add_argument("--to", default="oxbow", metavar="CLASS", help="the new StorageClass [%(default)s]")
    move.add_argument("--size", default="0", help="make the new volumes at least this large, such as 20Gi")
    move.add_argument("--node", default="", help="the node that has the files of a hostPath volume that no pod uses")
    move.add_argument("--verify-all", action="store_true", help="during the stop, also compare the files that have not changed")
    end = move.add_mutually_exclusive_group()
    end.add_argument("--finish", action="store_true", help="give up the way back, and end the protection of the new volumes")
    end.add_argument("--undo", action="store_true", help="move the claims back to their old volumes")
    move.add_argument("--discard-changes", action="store_true", help="with --undo: do not copy back what was written to Oxbow")
    move.add_argument("--overwrite", action="store_true", help="with --undo: give up the files that the last undo refused to overwrite")

    revert = verb_add("rollback", "stop the pods of claims, revert the claims to a snapshot, and start the pods")
    revert.add_argument("claims", nargs="+", metavar="NAMESPACE/CLAIM")
    revert.add_argument("source", metavar="SNAPSHOT", help="the name of a VolumeSnapshot, a VolumeGroupSnapshot, or a snapshot in Oxbow")

    restore = verb_add("restore", "stop the pods of claims, restore backups into the claims, and start the pods")
    restore.add_argument("claims", nargs="+", metavar="NAMESPACE/CLAIM", help="a last word without a namespace is taken for the backup")
    restore.add_argument("source", nargs="?", default="", metavar="BACKUP", help="its name, or VOLUME@NAME [the claim's newest data]")
    restore.add_argument("--at", metavar="TIME", help="take the last restore point up to then: 14:31, '10 minutes ago', latest")
    restore.add_argument("--target", help="look only in this backup target")
    for verb in (revert, restore):
        verb.add_argument("--only", action="store_true", help="change only the named claims, although their group has more")

    rebind = verb_add("reclaim", "give claims the volumes that had their names, as after Kubernetes was installed again")
    rebind.add_argument("claims", nargs="*", metavar="NAMESPACE/CLAIM")
    rebind.add_argument("--all", action="store_true", help="the claims of all namespaces")
    rebind.add_argument("--volume", metavar="NAME", help="which volume, if several had the claim")

    for verb in (move, revert, restore, rebind):
        verb.add_argument("-n", "--namespace",
                          help="all claims of this namespace, or those named" if verb in (move, rebind) else "of the claim")
        verb.add_argument("--dry-run", action="store_true", help="only show the plan")
        verb.add_argument("-y", "--yes", action="store_true", help="do not ask for confirmation")
        verb.add_argument("--timeout", type=int, default=600, metavar="SECONDS", help="for each wait, except for copying [%(default)s]")

    browse = verb_add("console", "open the web console")
    browse.add_argument("--port", type=int, help="the local port [any free one]")
    browse.add_argument("--role", default="admin", choices=("read", "operate", "admin"))
    browse.add_argument("--no-browser", action="store_true", help="only print the link")
    return parser


def options_parse(words: list[str]) -> argparse.Namespace:
    parser = parser_make()
    options = parser.parse_args(words or ["--help"])
    if options.verb == "adopt" and not options.claims and not options.namespace and options.old_class is None:
        parser.error("name claims, a namespace with -n, or a StorageClass with --class")
    if options.verb == "adopt" and options.discard_changes and not options.undo:
        parser.error("--discard-changes needs --undo")
    if options.verb == "adopt" and options.overwrite and (options.discard_changes or not options.undo):
        parser.error("--overwrite needs --undo, without --discard-changes")
    if options.verb == "restore" and len(options.claims) > 1 and ("/" not in options.claims[-1] or "@" in options.claims[-1]):
        options.source = options.claims.pop()
    if options.verb == "restore" and "@" in options.source and len(set(options.claims)) > 1:
        parser.error("VOLUME@NAME is the backup of one claim. For several, give only its NAME")
    if options.verb == "restore" and options.at is not None and (options.source or not options.at):
        parser.error("--at needs a time, and chooses the backup itself")
    for i, word in enumerate(getattr(options, "claims", [])):
        namespace, _, name = word.rpartition("/")
        namespace = namespace or options.namespace
        if not namespace or not name or options.namespace not in (None, namespace):
            parser.error(f'"{word}": name a claim as NAMESPACE/CLAIM, or as CLAIM with -n NAMESPACE')
        options.claims[i] = (namespace, name)
    return options


def run(arguments: list[str]) -> None:
    kubectl, node, words, rest = ["kubectl"], "", [], iter(arguments)
    for word in rest:
        option, has_value, value = word.partition("=")
        if word == "--":
            words += [word, *rest]
        elif option not in (*KUBECTL_OPTIONS, "--on"):
            words.append(word)
        elif not (value := value if has_value else next(rest, "")):
            parser_make().error(f"{option} needs a value")
        elif option == "--on":
            node = value
        else:
            kubectl.append(f"{option}={value}")
    if len(words) > 2 and words[0] in ("-n", "--namespace") and words[2] in VERBS:  # as with kubectl's own verbs
        words = [words[2], *words[:2], *words[3:]]
    options = options_parse(words) if not words or words[0] in (*VERBS, "-h", "--help") else None
    with connected(kubectl, node) as cluster:
        if options:
            cluster.timeout_s = getattr(options, "timeout", cluster.timeout_s)
            VERBS[options.verb](cluster, options)
            return
        # A terminal lets the command ask for confirmation, but would mix its two outputs and change their line ends.
        command = cluster.oxbow_command(words, "-it" if all(map(os.isatty, (0, 1, 2))) else "-i")
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    os.execvp(command[0], command)


def main() -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        run(sys.argv[1:])
    except (Failure, OSError) as why:
        sys.exit(f"error: {why}")
    except KeyboardInterrupt:
        sys.exit(130)
