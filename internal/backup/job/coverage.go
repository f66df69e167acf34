package job

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/backup/repository"
	"github.com/ashlarfs/ashlar/internal/backup/stream"
	"github.com/ashlarfs/ashlar/internal/state"
)

// Source is a volume or an image of the cluster.
type Source struct {
	Volume string `json:"volume,omitempty"`
	Image  string `json:"image,omitempty"` // POOL/NAME

	volumeID  ashlar.VolumeID
	imageUUID string
	key       string // see [repository.MemberKey]; only siteSources sets it
}

// String writes the source as `ashlar backup add` reads it.
func (s Source) String() string { return cmp.Or(s.Image, s.Volume+":") }

func (s Source) describe() string {
	if s.Image != "" {
		return "image " + s.Image
	}
	return "volume " + s.Volume
}

// isIncoming reports whether the source is the temporary image of a transfer, which a snapshot would disturb.
func (s Source) isIncoming() bool { return strings.HasSuffix(s.Image, client.ImageIncoming) }

// listSources returns the volumes, and then the images. It needs no session.
func listSources(ctx context.Context, a *admin.Conn) (all []Source, _ error) {
	volumes, err := a.Volumes(ctx)
	if err != nil {
		return nil, err
	}
	for _, v := range volumes {
		all = append(all, Source{Volume: v.Name, volumeID: ashlar.VolumeID(v.ID)})
	}
	images, err := state.ReadAll[client.ImageInfo](ctx, a, "image/")
	for _, i := range images {
		all = append(all, Source{Image: i.Path(), imageUUID: i.UUID})
	}
	return all, err
}

// siteSources returns the members of a site job.
func siteSources(ctx context.Context, c *client.Client) ([]Source, error) {
	all, err := listSources(ctx, c.Admin())
	for i, s := range all {
		all[i].key = repository.MemberKey(cmp.Or(s.imageUUID, stream.VolumeIdentity(c, s.volumeID)))
	}
	return slices.DeleteFunc(all, Source.isIncoming), err
}

// members returns the sources that the worker backs up for a site job.
func (w Worker) members(ctx context.Context) ([]Source, error) {
	all, err := siteSources(ctx, w.Client)
	if w.Ignore != nil {
		all = slices.DeleteFunc(all, w.Ignore)
	}
	return all, err
}

// Uncovered returns the volumes and images that none of the jobs backs up.
func Uncovered(ctx context.Context, a *admin.Conn, jobs []Status) ([]Source, error) {
	all, err := listSources(ctx, a)
	return slices.DeleteFunc(append([]Source{}, all...), func(s Source) bool {
		return slices.ContainsFunc(jobs, func(j Status) bool { return j.covers(s) })
	}), err
}

func (s *Status) covers(src Source) bool {
	switch {
	case s.Corrupt:
		return false
	case s.Site:
		return !src.isIncoming()
	case s.Image != "": // the job refuses another image that has taken the name
		return admin.FullSource(s.Image) == src.Image && cmp.Or(s.SourceID, src.imageUUID) == src.imageUUID
	}
	return s.Volume == src.Volume
}
