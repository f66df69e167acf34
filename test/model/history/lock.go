package history

import "github.com/anishathalye/porcupine"

// lockState is until when somebody is sure to have a lock at all, and alone.
type lockState struct{ held, alone int64 }

// lockModel is the model of one lock: no hold begins during another, unless both are shared.
var lockModel = porcupine.Model{
	Init: func() any { return lockState{} },
	Step: func(state, input, _ any) (bool, any) {
		s, o := state.(lockState), input.(*Op)
		if o.Shared {
			return o.Return >= s.alone, lockState{max(s.held, o.Until), s.alone}
		}
		return o.Return >= s.held, lockState{o.Until, o.Until}
	},
	DescribeOperation: func(input, _ any) string { return input.(*Op).String() },
}
