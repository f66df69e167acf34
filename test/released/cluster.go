package released

import (
	"context"
	"path/filepath"

	"github.com/ashlarfs/ashlar/test/harness"
)

// Cluster is a local cluster whose volume "main" is mounted at MountDir.
type Cluster struct {
	*harness.Cluster
	MountDir string
}

// Open starts the cluster in dir/cluster. It creates the cluster if there is none.
func Open(ctx context.Context, binary, dir string, flags ...string) (*Cluster, error) {
	mount := filepath.Join(dir, "mnt")
	up, err := harness.Start(ctx, binary, filepath.Join(dir, "cluster"), append([]string{"--volume", "main", "--mount", mount}, flags...)...)
	if err != nil {
		return nil, err
	}
	up.Env = []string{"TZ=UTC"} // Commands print times.
	return &Cluster{up, mount}, nil
}
