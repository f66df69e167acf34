// Package tutorials runs the commands of the pages in docs/tutorials.
//
// Each test follows cluster.md and one other page on three empty nodes and a client. The nodes are
// network and mount namespaces. The NFS and iSCSI client is a virtual machine, so that Linux's own
// clients are used. The SMB, S3 and PostgreSQL client is another namespace. Each machine has one shell
// that lasts for the whole tutorial. The tutorial on encryption runs in one virtual machine with systemd instead.
//
// # Page format
//
// A code block of type sh begins with a comment such as "# on n1" or "# on n2 and n3". Its commands
// must succeed, unless the line before the block is a comment such as <!-- exit status 5 -->.
// A code block of type text shows output of the preceding commands. Each of its lines must appear in
// the real output, unless the line before the block is <!-- varies -->. Run the tests with -v to see
// the real output.
//
// # Differences from a reader's machines
//
//   - Blocks marked "with systemd" are not run. Their alternatives "without systemd" are.
//   - apt does nothing, because the programs are installed already.
//   - scp is replaced by a copy through the two machines' shells.
//   - TOKEN is replaced by the next token that `ashlar node token` has printed.
package tutorials
