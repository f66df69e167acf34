package stream

import (
	"context"
	"errors"
	"fmt"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/client"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// RestoreImage writes a full stream of an image to a new image. A call that was interrupted can be repeated,
// and then resumes. If data is lost, the image keeps its temporary name, and a repeated call resumes at the first damage.
func RestoreImage(ctx context.Context, c *client.Client, src Source, name string) (result Restored, err error) {
	if err := reportRestore(ctx, c, src, name); err != nil {
		return result, err
	}
	s, incoming := &imageSalvage{Source: src}, name+client.ImageIncoming
	switch _, err = ReceiveImage(ctx, c, s, name, ReceiveOptions{}); {
	case errors.Is(err, errImageDamaged):
		problem := fmt.Sprintf("%d of %d bytes are missing, first at offset %d: %v", s.missing, src.Header().Size, s.first.Offset, s.first.Cause)
		result.Lost = []LostFile{{ashlar.Name(name), problem, ashlar.Name(incoming)}}
		return result, cmderr.Hintf(err, "keep the intact data with `ashlar image rename %s %s`, run the command again with an intact copy of the store, or run `ashlar image delete %[1]s`", incoming, name)
	case s.began:
		return result, cmderr.Hintf(err, "run the same command to resume, or delete the incomplete image with `ashlar image delete %s`", incoming)
	}
	return result, err
}

var errImageDamaged = ashlar.E("restore", ashlar.IO, "", errors.New("the image lacks data; all other data was restored"))

// imageSalvage is the stream of an image without its Unreadable records. If it had any, it fails at its end.
type imageSalvage struct {
	Source
	began   bool
	first   *Record // the first Unreadable record
	missing uint64
}

func (s *imageSalvage) Send(ctx context.Context, start Position, emit func(*Record) error) error {
	s.began = true
	err := s.Source.Send(ctx, start, func(r *Record) error {
		if r.Kind == Unreadable {
			if s.missing += r.Size; s.first == nil {
				s.first = r
			}
			return nil
		}
		if s.first != nil {
			r.At = s.first.At // so that no checkpoint passes the damage
		}
		return emit(r)
	})
	if err == nil && s.first != nil {
		return errImageDamaged
	}
	return err
}
