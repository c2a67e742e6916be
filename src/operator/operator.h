/* operator.h: the controller that ties Oxbow to Kubernetes (docs/kubernetes-operations.md). Of several, the holder of a Lease acts. */
#ifndef OXBOW_OPERATOR_OPERATOR_H
#define OXBOW_OPERATOR_OPERATOR_H

/* The command line has --operator or --guard. */
bool operator_is_asked_for(int argc, char **argv);
/* Returns an exit status, after SIGTERM or SIGINT, or if it cannot start. */
int operator_command(int argc, char **argv);

#endif
