package install

import (
	"context"
	"errors"
	"time"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/node/enrol"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// refusalTimeout is how long running masters get to refuse the secret of a client file.
const refusalTimeout = time.Second

// checkName refuses to join under the name of a running node.
func (o *Config) checkName(ctx context.Context, s *config.Serve) (err error) {
	switch {
	case o.Joiner != nil:
		err = o.Joiner.CheckName(ctx, s.Name)
	case o.Join != "":
		err = checkNameWithFile(ctx, o.Join, s)
	}
	if errors.Is(err, ashlar.Exist) {
		return cmderr.Hintf(err, "give this machine a name of its own with --name; if this machine replaces node %s, stop that node first", s.Name)
	}
	return err
}

func checkNameWithFile(ctx context.Context, clientFile string, s *config.Serve) error {
	c, err := connect(clientFile)
	if err != nil {
		return err
	}
	defer c.Close()
	probe, cancel := context.WithTimeout(ctx, refusalTimeout)
	defer cancel()
	if _, err := c.Summary(probe); errors.Is(err, ashlar.Auth) { // any other error may mean that no node runs yet
		return cmderr.Hintf(err, "run `ashlar node token` as root on a running node, and pass its output to --join; this works without a leader")
	}
	return enrol.CheckName(ctx, c, s.Masters, s.Name)
}

func connect(clientFile string) (*admin.Conn, error) {
	conf, err := admin.LoadConfig(clientFile)
	if err != nil {
		return nil, err
	}
	conf.File = "" // the connection must not update the user's file
	return admin.ConnectConfig(conf)
}
