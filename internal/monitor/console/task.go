package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ashlarfs/ashlar/admin"
	"github.com/ashlarfs/ashlar/internal/monitor/console/access"
	"github.com/ashlarfs/ashlar/internal/wire"
)

// Task is a short form that runs several commands. Its functions only read the cluster, so each
// change is made by a command that the event log records.
type Task struct {
	Name, Title string
	Summary     string // for the list of tasks, which omits a task without one
	Icon        string
	// Ask returns the form. The request has the answers that a link or an earlier attempt has given.
	Ask func(context.Context, *Request) (*Questions, error)
	// Plan checks the answers, and returns the remaining steps. It may fail with an [AnswerError].
	Plan func(context.Context, *Request) (*Plan, error)
}

// Request is the input of a task.
type Request struct {
	Answers  map[string]string // by Question.Key
	Files    map[string][]byte // by the answer that names the file
	Node     string            // that serves the console
	Status   *wire.Status
	Gateways []admin.GatewayInfo
}

// Questions is the form of a task.
type Questions struct {
	Intro, Button string
	Variants      []Choice // values of the hidden question "variant", each of which has its own form
	List          []Question
	First         []Instruction // what the user must do before submitting the form
	Continues     bool          // the answers only lead to further questions
}

// Control is the way in which a question is answered.
type Control string

// The controls.
const (
	Line      Control = ""           // surrounding spaces are ignored
	FileName  Control = "name"       // every character matters
	Password  Control = "password"   // never shown again
	Checkbox  Control = "checkbox"   // the answer is "true" or ""
	Menu      Control = "menu"       // one of the choices
	Upload    Control = "upload"     // the answer is a key of Request.Files
	PublicKey Control = "public-key" // the browser can create the key pair
	Hidden    Control = "hidden"
)

// Question is one field of a task's form.
type Question struct {
	Key, Label, Help string
	Control          Control
	Default, Example string
	Choices          []Choice // a Menu shows each Note in place of its Value
	Required         bool
	Advanced         bool // shown under "More options"
	OnError          bool // shown only after an AnswerError has named it
}

// AnswerError is a problem that the user solves by changing one answer.
type AnswerError struct{ Key, Text string }

func (e *AnswerError) Error() string { return e.Text }

// Plan is the work of a task.
type Plan struct {
	Steps []Step
	// Done is the headline of a success. Without it, the console returns to the previous page.
	Done string
	// Page is the address of the page that shows the result, and PageName is the text of its link.
	Page, PageName string
	// Finish, if set, returns the user's next steps. It gets the text that the last step has printed.
	Finish func(ctx context.Context, printed string) ([]Instruction, error)
	// Finishing is the headline while a slow Finish runs.
	Finishing string
}

// Incomplete is the result of Plan.Finish if the steps have reached only a part of the goal. It replaces the
// headline. The steps are not undone, and the instructions say how to continue.
type Incomplete string

func (e Incomplete) Error() string { return string(e) }

// Step is one command of a plan. A step without a command says that something exists already.
type Step struct {
	Title string
	Call  Call
	Quiet bool // the output is shown only if the command fails
}

// Instruction is something to do after a task, usually on a client.
type Instruction struct {
	Title, Note   string
	Text          string // to copy
	Link, LinkURL string
}

// planTimeout limits how long a task may read the cluster for its form and its plan.
const planTimeout = 30 * time.Second

// taskRights is what every task requires, in addition to the rights for its commands.
var taskRights = &Command{Role: access.Admin, Effect: Changes}

// TaskURL returns the address of a task's form, with answers as pairs of a key and a value.
func TaskURL(name string, answers ...string) string {
	q := url.Values{}
	for pair := range slices.Chunk(answers, 2) {
		if pair[1] != "" {
			q.Set(pair[0], quoted(pair[1]))
		}
	}
	return strings.TrimSuffix("/task/"+name+"?"+q.Encode(), "?")
}

func (v *pageView) tasks() any {
	return slices.DeleteFunc(v.conf.Commands.Tasks(), func(t *Task) bool { return t.Summary == "" })
}

// taskForm is the form of a task as it is shown.
type taskForm struct {
	*Task
	*Questions       // nil if the cluster did not respond
	Back, Error      string
	Tabs             []link
	Inputs, Advanced []taskInput
	ShowAdvanced     bool
	Steps            []stepResult // of an attempt that has failed
	request          *Request
}

// Explain returns an error in the form's words.
func (f *taskForm) Explain(text string) []phrase {
	if f.Questions == nil {
		return explained(text, nil)
	}
	return explained(text, f.fields())
}

type taskInput struct {
	Question
	Value, Error string
	Again        bool // the browser has dropped what was entered
}

// taskForm returns the form of the task in the address, or refuses the request and returns nil.
func (v *pageView) taskForm(ctx context.Context, values url.Values, files map[string][]byte) *taskForm {
	all := v.conf.Commands.Tasks()
	i := slices.IndexFunc(all, func(t *Task) bool { return t.Name == v.r.PathValue("name") })
	if i < 0 {
		v.refuse(http.StatusNotFound, "There is no such task.")
		return nil
	}
	if why := v.denial(taskRights); why != "" {
		v.refuse(http.StatusForbidden, why)
		return nil
	}
	f := &taskForm{Task: all[i], Back: "/tasks"}
	if values.Has("back") {
		f.Back = within(values.Get("back"))
	}
	if v.loadState(); !v.hasLeader() {
		f.Error = "This task is unavailable while the masters have no leader."
		return f
	}
	r := &Request{Answers: map[string]string{}, Files: files, Node: v.conf.Node.Name, Status: v.known.Status, Gateways: v.known.Gateways}
	for key := range values {
		r.Answers[key] = unquoted(values.Get(key))
	}
	questions, err := f.Ask(ctx, r)
	if err != nil {
		f.Error = err.Error()
		return f
	}
	f.Questions, f.request, r.Answers = questions, r, questions.answers(values, v.r.Method == http.MethodPost)
	for _, variant := range f.Variants {
		q := f.retry()
		q.Set("variant", variant.Value)
		f.Tabs = append(f.Tabs, link{Text: variant.Note, URL: TaskURL(f.Name) + "?" + q.Encode(), Current: variant.Value == r.Answers["variant"]})
	}
	return f
}

// answers returns the values of the questions, and nothing else. A form that is not yet submitted has the defaults.
func (qs *Questions) answers(values url.Values, submitted bool) map[string]string {
	out := map[string]string{}
	for _, q := range qs.List {
		switch given := values.Get(q.Key); {
		case !submitted && q.isPrivate():
		case !values.Has(q.Key) && (!submitted || q.Control != Checkbox):
			out[q.Key] = q.Default
		case q.Control == Password:
			out[q.Key] = given
		case q.Control == Line || q.Control == PublicKey:
			out[q.Key] = strings.TrimSpace(unquoted(given))
		default:
			out[q.Key] = unquoted(given)
		}
	}
	return out
}

// isPrivate reports whether the answer must not appear in a page or an address.
func (q *Question) isPrivate() bool { return q.Control == Password || q.Control == Upload }

// retry returns the parameters that open the form again with its answers.
func (f *taskForm) retry() url.Values {
	values := url.Values{"back": {f.Back}}
	for _, q := range f.List {
		if !q.isPrivate() {
			values.Set(q.Key, quoted(f.request.Answers[q.Key]))
		}
	}
	return values
}

// presentTask shows the form, with the error of an attempt if there is one.
func (v *pageView) presentTask(f *taskForm, err error) {
	status, wrong := http.StatusOK, &AnswerError{}
	if v.r.Method == http.MethodPost {
		status = http.StatusUnprocessableEntity
	}
	if err != nil {
		f.Error = err.Error()
		errors.As(err, &wrong)
	}
	if f.Questions != nil {
		f.layOut(wrong)
	}
	v.show(status, "task", frame{Title: f.Title, Under: pageAt(f.Back), Detail: true, Body: f})
}

// layOut makes the inputs, and moves an error to the input that it is about.
func (f *taskForm) layOut(wrong *AnswerError) {
	for _, q := range f.List {
		in := taskInput{Question: q, Value: quoted(f.request.Answers[q.Key])}
		if q.Key == wrong.Key && q.Control != Hidden {
			in.Error, f.Error = f.Error, ""
		}
		if q.isPrivate() || q.Control == PublicKey && !strings.HasPrefix(in.Value, "age1") { // it may be a private key
			in.Value, in.Again = "", in.Value != "" && in.Error == ""
		}
		switch {
		case q.OnError && in.Error+in.Value == "":
		case q.Advanced:
			f.Advanced, f.ShowAdvanced = append(f.Advanced, in), f.ShowAdvanced || in.Error != "" || in.Again || in.Value != q.Default
		default:
			f.Inputs = append(f.Inputs, in)
		}
	}
}

func (v *pageView) showTask() {
	ctx, cancel := context.WithTimeout(v.r.Context(), planTimeout)
	defer cancel()
	if f := v.taskForm(ctx, v.query, nil); f != nil {
		v.presentTask(f, nil)
	}
}

func (v *pageView) submitTask() {
	values, files, err := posted(v.r)
	if err != nil {
		v.refuse(http.StatusBadRequest, "Nothing was done: "+err.Error()+".")
		return
	}
	ctx, cancel := context.WithTimeout(v.r.Context(), planTimeout)
	defer cancel()
	f := v.taskForm(ctx, values, files)
	if f == nil {
		return
	} else if f.Questions == nil {
		v.presentTask(f, nil)
		return
	}
	j, err := v.once(submissionKey(v.r, values, files), func() (*job, error) { return v.startTask(ctx, f) })
	switch {
	case err != nil:
		v.presentTask(f, err)
	case j.over() && j.err != nil:
		f.Steps = v.stepResults(j)
		v.presentTask(f, j.err)
	case j.over() && j.task.Done == "":
		http.Redirect(v.w, v.r, f.Back, http.StatusSeeOther)
	default:
		http.Redirect(v.w, v.r, "/result/"+j.id, http.StatusSeeOther)
	}
}

// plan checks that the required questions have answers, and asks the task for its steps.
func (f *taskForm) plan(ctx context.Context) (*Plan, error) {
	for _, q := range f.List {
		switch answer := f.request.Answers[q.Key]; {
		case q.Required && answer == "" && q.Control == Checkbox:
			return nil, &AnswerError{q.Key, "Tick this box to continue."}
		case q.Required && answer == "":
			return nil, &AnswerError{q.Key, fmt.Sprintf("The field %q is required.", q.Label)}
		}
	}
	return f.Plan(ctx, f.request)
}
