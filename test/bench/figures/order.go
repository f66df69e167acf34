package figures

// Order returns the order in which round number round, from 0, measures some subjects.
//
// A subject pays for the background work of the one before it. A plain rotation would give it the same
// predecessor in every round. These orders form a Williams design: in n rounds, or 2n if n is odd,
// each subject follows each other subject equally often within a round.
func Order[T any](subjects []T, round int) []T {
	n := len(subjects)
	out := make([]T, n)
	for i := range out {
		offset, at := (i+1)/2, i // 0, 1, n-1, 2, n-2 and so on
		if i%2 == 0 {
			offset = n - offset
		}
		if n%2 == 1 && round%2 == 1 {
			at = n - 1 - i
		}
		out[at] = subjects[(offset+round)%n]
	}
	return out
}
