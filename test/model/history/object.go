package history

import "github.com/anishathalye/porcupine"

// objectModel is the model of one key of a bucket. The key is a register whose value is 0 while it
// has no object. A power loss changes nothing, because an object is durable before it is visible.
var objectModel = (&porcupine.NondeterministicModel{
	Init: func() []any { return []any{uint64(0)} },
	Step: func(state, input, _ any) []any {
		o, now := input.(*Op), state.(uint64)
		applies := o.Kind == ObjectPut || o.Kind == ObjectSwap && o.Old == now
		switch unanswered := o.Unknown() || o.GaveUp != 0; {
		case o.Kind == ObjectGet && o.Value != now:
			return nil
		case o.Kind == ObjectGet, !applies && (unanswered || o.Differs):
			return []any{now}
		case unanswered:
			return []any{o.Value, now}
		case applies && !o.Differs:
			return []any{o.Value}
		}
		return nil
	},
	DescribeOperation: func(input, _ any) string { return input.(*Op).String() },
}).ToModel()
