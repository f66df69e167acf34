// Package statuscmd implements the commands that report on the whole cluster: `ashlar status`, `why`, `top`,
// `usage`, `events` and `monitoring`.
package statuscmd
