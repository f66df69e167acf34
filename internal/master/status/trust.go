package status

import (
	"fmt"

	"github.com/ashlarfs/ashlar/internal/wire"
)

// trust reports credentials that should no longer be valid.
func (r *builder) trust() {
	if r.SecretAccepted {
		r.problem(topic{kind: wire.ProblemSecretAccepted}, warning, "the cluster secret still gives full access, also to removed nodes and former administrators",
			"give a key to each client that uses the secret, then run `ashlar trust retire-secret`")
	}
	if s := r.Rotation; s != nil && s.Settled && len(s.Pending) > 0 {
		what := "the old certificate authority is still valid, because its rotation waits for " + s.Pending[0].Principal
		if more := len(s.Pending) + int(s.Omitted) - 1; more > 0 {
			what += fmt.Sprintf(" and %d more", more)
		}
		r.problem(topic{kind: wire.ProblemRotationPending}, warning, what, "run `ashlar trust rotate`, which lists what it waits for")
	}
}
