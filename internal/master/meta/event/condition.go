package event

import (
	"github.com/ashlarfs/ashlar/internal/master/meta/key"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// condition is what the log has last said of something that lasts, so that the next leader
// neither says it again nor forgets to say that it is over. None is kept for "".
type condition struct{ Text string }

func (r *condition) Fields(c *wire.Codec) {
	key.Version(c, 1)
	wire.Text(c, &r.Text, wire.EventTextMax)
}

// Swap sets a condition and returns what it was.
func Swap(tx key.Tx, name, now string) (was string, err error) {
	var old condition
	_, err = key.Load(tx, key.Condition(name), &old)
	switch {
	case err != nil || old.Text == now:
	case now == "":
		tx.Delete(key.Condition(name))
	default:
		key.Store(tx, key.Condition(name), &condition{wire.Clip(now, wire.EventTextMax)})
	}
	return old.Text, err
}

// Conditions returns the names of those that begin with prefix, in order.
func Conditions(tx key.Tx, prefix string) (names []string) {
	lo, hi := key.ConditionRange(prefix)
	tx.Scan(lo, hi, func(k, _ []byte) bool {
		names = append(names, string(key.Tail(k)))
		return true
	})
	return names
}
