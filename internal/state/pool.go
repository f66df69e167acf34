package state

import (
	"errors"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/transport/masterconn"
)

// ExplainAssignPool adds the next step to the error of a wire.AssignPool that an older node has caused.
func ExplainAssignPool(err error) error {
	if err = masterconn.ExplainOldLeader(err); errors.Is(err, ashlar.Unsupported) || errors.Is(err, ashlar.Version) {
		return cmderr.Hintf(err, "upgrade all nodes to 0.13.0 or later; `ashlar node list` shows the releases")
	}
	return err
}
