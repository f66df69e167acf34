package stream

import "context"

// Observe returns a source that calls f with each record of src before it emits the record.
func Observe(src Source, f func(*Record)) Source { return observed{src, f} }

type observed struct {
	Source
	f func(*Record)
}

func (o observed) Send(ctx context.Context, start Position, emit func(*Record) error) error {
	return o.Source.Send(ctx, start, func(r *Record) error {
		o.f(r)
		return emit(r)
	})
}
