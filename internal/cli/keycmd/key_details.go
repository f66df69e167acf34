package keycmd

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/ashlarfs/ashlar/internal/cli/command"
	"github.com/ashlarfs/ashlar/internal/config"
	"github.com/ashlarfs/ashlar/internal/sys/cmderr"
)

// never stands for a time that a key does not have.
const never = "never"

// keyDetailFlags are the flags that "key create" and "key set" have for keys of all kinds.
type keyDetailFlags struct{ owner, expires string }

func (d *keyDetailFlags) add(f *pflag.FlagSet, ownerDefault string) {
	f.StringVar(&d.owner, "owner", "", "record this person or team as responsible for the key"+ownerDefault)
	f.StringVar(&d.expires, "expires", "", "end the key after a `TIME` such as 90d, at a time such as 2027-12-24, or never")
}

// expiry returns the value of --expires. It is zero for never.
func (d *keyDetailFlags) expiry(now time.Time) (time.Time, error) {
	if d.expires == "" || d.expires == never {
		return time.Time{}, nil
	}
	t, ok := command.ParseLocalTime(d.expires, now.Location())
	if span, err := config.ParseDuration(d.expires); err == nil && span > 0 {
		t, ok = now.Add(span).Add(time.Second-1).Truncate(time.Second), true
	}
	if !ok || !t.After(now) {
		return t, cmderr.Usagef(`invalid --expires %q: use a duration such as 12h or 90d, a future time such as 2027-12-24 or "2027-12-24 18:00", or never`, d.expires)
	}
	return t, nil
}

// TimeOrNever formats the expiry or the last use of a key.
func TimeOrNever(t time.Time) string {
	if t.IsZero() {
		return never
	}
	return t.Local().Format(time.DateTime)
}

// untilText continues the rights of a key with its expiry.
func untilText(expires time.Time) string {
	if expires.IsZero() {
		return ""
	}
	return ", until " + TimeOrNever(expires)
}
