// Command ashlar is all of Ashlar in one binary: the node (serve), the kernel mount (mount, also
// as mount.ashlar), a local cluster for trying things out (dev), and the administrative commands.
// Run "ashlar help" for a list.
package main

import (
	"os"

	"github.com/ashlarfs/ashlar/internal/cli"
)

// version identifies the build. The Makefile sets it with -ldflags "-X main.version=...".
var version string

func main() {
	os.Exit(cli.Run(version))
}
