package s3cmd

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/state"
)

// secureEndpoints returns the HTTPS endpoints, or all endpoints if no gateway serves HTTPS.
func secureEndpoints(all []string) []string {
	if secure := slices.DeleteFunc(slices.Clone(all), func(url string) bool { return !strings.HasPrefix(url, "https:") }); len(secure) > 0 {
		return secure
	}
	return all
}

// s3Authority returns the CA certificate that a client needs for an endpoint, or nil if it needs none from the cluster.
func s3Authority(ctx context.Context, a *admin.Conn, endpoint string) ([]byte, error) {
	reports, err := state.S3Gateways(ctx, a)
	if err != nil || !strings.HasPrefix(endpoint, "https:") {
		return nil, err
	}
	for _, r := range reports {
		if r.OwnCertificate && slices.Contains(r.Endpoints, endpoint) {
			return nil, nil
		}
	}
	t, err := a.Trust(ctx)
	if err != nil {
		return nil, err
	}
	return t.Certificate, nil
}

// EndpointCommands returns the shell commands that direct an S3 client on any machine to an endpoint. It
// cannot fail, because the commands follow a secret that is shown only once.
func EndpointCommands(ctx context.Context, a *admin.Conn, endpoint string) string {
	text := "export AWS_ENDPOINT_URL=" + command.ShellQuoted(endpoint) + "\n"
	switch authority, err := s3Authority(ctx, a, endpoint); {
	case err != nil:
		text += "# Save the output of \"ashlar trust authority\" in a file, and set AWS_CA_BUNDLE to its path.\n"
	case authority != nil:
		digest := sha256.Sum256(authority)
		text += fmt.Sprintf(`# The rest saves the certificate of the cluster's CA, and makes the client trust it.
export AWS_CA_BUNDLE="${XDG_CACHE_HOME:-$HOME/.cache}/ashlar-ca-%x.pem"
test -s "$AWS_CA_BUNDLE" || { mkdir -p "${AWS_CA_BUNDLE%%/*}" && echo '%s' >"$AWS_CA_BUNDLE"; }
`, digest[:4], strings.TrimSpace(string(authority)))
	}
	return text
}
