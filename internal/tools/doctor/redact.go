package doctor

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"

	"github.com/ashlarfs/ashlar/internal/config"
)

// secretPatterns match text that has the form of a secret. The first group stays.
var secretPatterns = []*regexp.Regexp{
	// A key, also if the log begins or ends in the middle of it.
	regexp.MustCompile(`()-----BEGIN [A-Z0-9 ]+-----(?:[A-Za-z0-9+/=\s]|\\[nr])*(?:-----END [A-Z0-9 ]+-----)?`),
	regexp.MustCompile(`(?m)(^|: )[A-Za-z0-9+/]{60,}={0,2}\r?$`),
	// A join token and a cluster secret.
	regexp.MustCompile(`(?i)()ashlar1-[a-z2-7]+`),
	regexp.MustCompile(`()\b[0-9a-f]{64}\b`),
	// The credentials, path and query of a URL. They are often all that a webhook requires.
	regexp.MustCompile(`(\w://)[^\s"/]*@[^\s"]*`),
	regexp.MustCompile(`(\w://[^\s"/?#]*[/?#])[^\s"]+`),
	// A value that is labeled as a secret.
	regexp.MustCompile(`(?i)((?:password|passwd|secret|token|signature|credential|secret_?(?:access_?)?key)\\?"?(?: ?= ?|":\s*))(?:"(?:[^"\\\n]|\\.)*"|\\"[^"\n]*"|'[^'\n]*'|[^\s"]+)`),
	// A label with a colon. Error messages have this form too, so only a password may be several unquoted words.
	regexp.MustCompile(`(?im)((?:password|passwd):[ \t]+)\S.*`),
	regexp.MustCompile(`(?im)((?:secret|token|secret_?(?:access_?)?key):[ \t]+)(?:"[^\n]*"|'[^\n]*'|\S+\r?$)`),
	regexp.MustCompile(`(?i)((?:\bbearer|auth_pass|--password|authorization: \w+|(?:incoming|outgoing)user \S+) +)[^\s"]+`),
}

// redactor removes secrets from text.
//
// It is the second line of defense. The first is that a bundle takes no stored secret from the
// cluster or from the configuration, and that Ashlar logs none. But a log can also hold the output of
// the administrator's own programs.
type redactor struct{ known *strings.Replacer }

// newRedactor returns a redactor that also removes the given values, wherever they appear.
func newRedactor(secrets []string) redactor {
	var pairs []string
	for _, s := range secrets {
		if s != "" {
			pairs = append(pairs, s, config.Redacted)
		}
	}
	return redactor{strings.NewReplacer(pairs...)}
}

func (r redactor) text(s string) string {
	s = r.known.Replace(s)
	for _, pattern := range secretPatterns {
		s = pattern.ReplaceAllString(s, "${1}"+config.Redacted)
	}
	return s
}

// json encodes a value with all its strings redacted. Redacting the encoded text could break its syntax.
func (r redactor) json(v any) ([]byte, error) {
	b, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(bytes.NewReader(b))
	decoder.UseNumber()
	var tree any
	if err := decoder.Decode(&tree); err != nil {
		return nil, err
	}
	b, err = json.MarshalIndent(r.walk(tree), "", "  ")
	return append(b, '\n'), err
}

// toml rewrites a configuration file without its secrets.
func (r redactor) toml(file []byte) ([]byte, error) { return config.Redact(file, r.text) }

// walk redacts the strings in decoded JSON.
func (r redactor) walk(v any) any {
	switch v := v.(type) {
	case string:
		return r.text(v)
	case map[string]any:
		for name, child := range v {
			v[name] = r.walk(child)
		}
	case []any:
		for i := range v {
			v[i] = r.walk(v[i])
		}
	}
	return v
}
