package siteconfig

import (
	"regexp"

	"github.com/ashlarfs/ashlar/internal/siteconfig/schema"
)

// Kubernetes creates, expands and deletes its volumes and snapshots, so a file's list of them is soon
// outdated. Apply therefore neither creates nor resizes them, and Diff does not list them as extra.
// Exports still have them, because restored data needs its quotas and limits.

// csiName matches the names of docs/internals/format/csi.md. It requires Kubernetes' UUID or the
// driver's hash, because an administrator's own image or directory may also begin with "csi-".
const csiName = `csi(snap)?-([a-z0-9.-]*[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|_[0-9a-f]{24})`

var (
	csiImage     = regexp.MustCompile(`^[^/]+/` + csiName + `$`)
	csiDirectory = regexp.MustCompile(`^/csi/(\.incomplete/|\.deleted/)?` + csiName + `(~\w+)?$`)
)

func isKubernetesImage(i *schema.Image) bool { return csiImage.MatchString(i.Name) }

func isKubernetesQuota(q *schema.Quota) bool { return csiDirectory.MatchString(q.Path) }
