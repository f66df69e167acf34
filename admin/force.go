package admin

import (
	"strings"

	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// confirmable converts a master's refusal that ends with [wire.NeedsForce]. It returns other errors unchanged.
func confirmable(err error) error {
	if err == nil {
		return nil
	}
	if text, ok := strings.CutSuffix(err.Error(), wire.NeedsForce); ok {
		return cmderr.NeedsForce(reworded{text, err})
	}
	return err
}

type reworded struct {
	text string
	err  error
}

func (r reworded) Error() string { return r.text }
func (r reworded) Unwrap() error { return r.err }
