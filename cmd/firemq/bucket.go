package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/time/rate"

	"github.com/firemq/firemq/cmd/firemq/internal/console"
	"github.com/firemq/firemq/internal/bucket"
	"github.com/firemq/firemq/internal/duration"
	"github.com/firemq/firemq/internal/points"
	"github.com/firemq/firemq/server"
)

func newBucket(t terminal) *cobra.Command {
	c := &cobra.Command{
		Use:   "bucket",
		Short: "List or verify the restore points of a continuous backup",
		Long: `These commands only read the bucket, and need no running broker. Its URL and settings come from
the same flags, environment and configuration file as the broker's.

"firemq ctl bucket" shows and controls the backup of a running broker.`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return usagef("specify list or verify: see %s --help", c.CommandPath())
		},
	}
	c.AddCommand(newBucketList(t), newBucketVerify(t))
	return c
}

func newBucketList(t terminal) *cobra.Command {
	c := &cobra.Command{
		Use:   "list [URL]",
		Short: "Show the times that can be restored",
		Long: `List shows the restore points of each writer. A writer is a broker from its start or election to
its stop. "firemq restore --at" accepts the printed times, and any time between them.`,
		Example: "  firemq bucket list s3://acme/mq",
	}
	all := c.Flags().Bool("all", false, "print a line for each point")
	asJSON := c.Flags().Bool("json", false, "print every point as JSON")
	return onHistory(c, t, func(_ context.Context, b server.BucketOptions, h *points.History) (err error) {
		switch {
		case *asJSON:
			return json.NewEncoder(t.out).Encode(map[string]any{"url": b.URL, "points": pointsJSON(h.Points)})
		case len(h.Points) == 0:
			_, err = fmt.Fprintf(t.out, "%s has no restore points.\n", b.URL)
			return err
		case *all:
			w := tabwriter.NewWriter(t.out, 0, 0, 2, ' ', 0)
			fmt.Fprintln(w, "WRITER\tTIME")
			for _, id := range h.Points {
				fmt.Fprintf(w, "%s\t%s\n", id.Writer, pointTime(id.Time))
			}
			return w.Flush()
		}
		return printRanges(t.out, h.Points, func(points.ID) bool { return true })
	})
}

func newBucketVerify(t terminal) *cobra.Command {
	c := &cobra.Command{
		Use:   "verify [URL]",
		Short: "Check that the restore points are intact",
		Long: `Verify downloads the objects of all restore points and checks their checksums. With --at or --writer
it checks only the point that "firemq restore" would select. The exit status is 1 if a point is
damaged, or if the bucket has none.

The check includes offloaded stream segments, so without --quick it downloads whole streams.`,
		Example: "  firemq bucket verify s3://acme/mq --quick",
	}
	var choice pointChoice
	choice.addFlags(c.Flags())
	quick := c.Flags().Bool("quick", false, "check only that each data object exists and has the right size")
	asJSON := c.Flags().Bool("json", false, "print the result as JSON")
	return onHistory(c, t, func(ctx context.Context, b server.BucketOptions, h *points.History) (err error) {
		meter := console.NewMeter(ctx, t.err, "Verifying", nil, 0)
		o := points.VerifyOptions{Quick: *quick, Progress: meter.Update}
		checked := h.Points
		if choice.given() {
			o.Only, err = h.Select(ctx, choice.at.Time, choice.writer)
			if err != nil {
				return fmt.Errorf("cannot verify %s: %w", b.URL, err)
			}
			checked = []points.ID{o.Only.ID}
		}
		report, err := h.Verify(ctx, o)
		meter.End()
		if err != nil {
			return fmt.Errorf("cannot verify %s: %w", b.URL, err)
		}
		return reportVerified(t, checked, report, o, *asJSON)
	})
}

var errOffloadedDamage = errors.New(`offloaded stream segments are damaged or missing, and the broker has no other copy; ` +
	`restore their objects, or run "firemq ctl acknowledge-losses" when the broker reports them`)

// reportVerified returns an error if the report has damage.
func reportVerified(t terminal, checked []points.ID, r points.Report, o points.VerifyOptions, asJSON bool) error {
	broken := map[points.ID]bool{}
	for _, id := range r.Broken {
		broken[id] = true
	}
	isBroken := func(id points.ID) bool { return broken[id] }
	var newest *pointJSON
	intact := slices.DeleteFunc(slices.Clone(checked), isBroken)
	if len(intact) > 0 {
		newest = &pointsJSON(intact)[len(intact)-1]
	}
	var damage error
	switch {
	case len(r.Offloaded) > 0:
		damage = errOffloadedDamage
	case len(r.Broken)+len(r.Problems) == 0:
	case o.Only != nil:
		damage = errors.New("the point is damaged: verify without --at and --writer to find an intact point")
	case newest == nil:
		damage = errors.New("the backup is damaged, and no point is intact")
	default:
		damage = fmt.Errorf("the backup is damaged; the newest intact point is --at %s --writer %s", newest.Time, newest.Writer)
	}
	if asJSON {
		return errors.Join(damage, json.NewEncoder(t.out).Encode(map[string]any{
			"points": r.Points, "objects": r.Objects, "bytes": r.Bytes, "quick": o.Quick,
			"problems": append([]string{}, r.Problems...), "damaged": pointsJSON(r.Broken), "newest_intact": newest,
			"offloaded_problems": append([]string{}, r.Offloaded...), "acknowledged_losses": r.Acknowledged,
		}))
	}
	method := "checksums"
	if o.Quick {
		method = "sizes"
	}
	fmt.Fprintf(t.out, "Checked %s and the %s of %s (%s).\n", count(r.Points, "point"), method, count(r.Objects, "object"), byteSize(r.Bytes))
	for _, problem := range slices.Concat(r.Problems, r.Offloaded) {
		fmt.Fprintln(t.out, "DAMAGE", printable(problem))
	}
	if r.Acknowledged > 0 {
		fmt.Fprintf(t.out, "NOTE the loss of %s of offloaded segments was acknowledged; keep such objects, because their other messages have no copy\n", count(r.Acknowledged, "object"))
	}
	if damage == nil {
		fmt.Fprintln(t.out, "No damage.")
	}
	if len(r.Broken) > 0 && len(r.Offloaded)+r.Acknowledged == 0 { // an offloaded segment has no other copy
		fmt.Fprintln(t.out, `To get an intact new point, delete the damaged objects and run "firemq ctl bucket sync".`)
	}
	if len(r.Broken) > 0 {
		fmt.Fprintln(t.out, "These points cannot be restored:")
		all := slices.Concat(intact, r.Broken) // checked lacks the points that follow a missing one
		slices.SortStableFunc(all, func(a, b points.ID) int { return cmp.Compare(a.Sequence, b.Sequence) })
		return errors.Join(damage, printRanges(t.out, all, isBroken))
	}
	return damage
}

// printRanges prints a line for each unbroken series of one writer's selected points.
func printRanges(out io.Writer, ids []points.ID, selected func(points.ID) bool) error {
	var ranges [][]points.ID
	open := map[string]int{} // index in ranges by writer, because the points of two writers can alternate
	for _, id := range ids {
		i, continues := open[id.Writer]
		switch {
		case !selected(id):
			delete(open, id.Writer)
		case continues:
			ranges[i] = append(ranges[i], id)
		default:
			open[id.Writer] = len(ranges)
			ranges = append(ranges, []points.ID{id})
		}
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "WRITER\tFROM\tTO\tPOINTS")
	for _, r := range ranges {
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\n", r[0].Writer, pointTime(r[0].Time), pointTime(r[len(r)-1].Time), len(r))
	}
	return w.Flush()
}

type pointJSON struct {
	Time   string `json:"time"`
	Writer string `json:"writer"`
}

func pointsJSON(ids []points.ID) []pointJSON {
	list := make([]pointJSON, len(ids))
	for i, id := range ids {
		list[i] = pointJSON{pointTime(id.Time), id.Writer}
	}
	return list
}

// addBucketSettings accepts the broker's flags, because its configuration can be invalid without
// them. The help lists only those that give access to the bucket.
func addBucketSettings(flags *pflag.FlagSet) {
	var settings pflag.FlagSet
	addSettings(&settings)
	others := []string{"bucket-interval", "bucket-keep", "bucket-cache", "bucket-offload-check", "bucket-ownership"}
	settings.VisitAll(func(f *pflag.Flag) {
		access := strings.HasPrefix(f.Name, "bucket-") && !slices.Contains(others, f.Name)
		f.Hidden = !access && f.Name != "config"
	})
	flags.SortFlags = false
	flags.AddFlagSet(&settings)
}

// showBucketFlag is for a command that contacts the bucket only with that flag, whatever is configured.
func showBucketFlag(c *cobra.Command, usage string) {
	f := c.Flag("bucket")
	f.Hidden, f.Usage = false, usage
}

// historyFunc gets valid settings, whose URL has no secret and can be printed.
type historyFunc func(ctx context.Context, b server.BucketOptions, h *points.History) error

// onHistory makes c run on the bucket that its optional argument names.
func onHistory(c *cobra.Command, t terminal, use historyFunc) *cobra.Command {
	addBucketSettings(c.Flags())
	c.Args = argsBetween(0, 1)
	c.RunE = func(c *cobra.Command, a []string) error { return withHistory(c, t, a, use) }
	return c
}

// withHistory lists the bucket in args, or else the configured one.
func withHistory(c *cobra.Command, t terminal, args []string, use historyFunc) error {
	if len(args) > 0 {
		if f := c.Flags().Lookup("bucket"); f.Changed && f.Value.String() != args[0] {
			return usagef("the URL and --bucket differ: remove --bucket")
		}
		c.Flags().Set("bucket", args[0]) // a settingFlag accepts any text
	}
	config, err := resolveSettings(t, c.Flags())
	if err != nil {
		return err
	}
	o := config.Options.Bucket.Store()
	if o.URL == "" {
		return usagef("no bucket is configured: give its URL as s3://BUCKET/PREFIX or file:///PATH")
	}
	store, err := bucket.Open(o)
	if err != nil {
		return err
	}
	defer store.Close()
	ctx, stop := interruptible(c.Context())
	defer stop()
	retryTime := config.Options.Bucket.RetryTime
	warnings := rate.Sometimes{Interval: 30 * time.Second}
	ctx = bucket.Persist(ctx, retryTime, func(err error) {
		warnings.Do(func() { fmt.Fprintf(t.err, "warning: retrying for up to %v: %v\n", retryTime, err) })
	})
	h, err := points.List(ctx, store)
	if err != nil {
		return fmt.Errorf("cannot read %s: %w", o.URL, err)
	}
	return use(ctx, config.Options.Bucket, h)
}

// pointChoice has the flags that select a restore point. The zero value selects the newest.
type pointChoice struct {
	at     pastTime
	writer string
}

func (p *pointChoice) addFlags(flags *pflag.FlagSet) {
	flags.Var(&p.at, "at", "select the last point at or before this time, such as 2027-01-05T09:30:00Z, or 15m for 15 minutes ago")
	flags.StringVar(&p.writer, "writer", "", "select a point of the writer with this `ID`, as \"firemq bucket list\" prints it")
}

func (p *pointChoice) given() bool { return !p.at.IsZero() || p.writer != "" }

// pastTime is the value of --at.
type pastTime struct{ time.Time }

func (*pastTime) Type() string   { return "time" }
func (*pastTime) String() string { return "" }

func (p *pastTime) Set(text string) error {
	ago, err := duration.Parse(strings.TrimSuffix(text, " ago"))
	if err == nil && ago >= 0 {
		p.Time = time.Now().Add(-ago)
		return nil
	}
	text = strings.ToUpper(strings.Replace(text, " ", "T", 1)) // RFC 3339 allows both variants
	p.Time, err = time.Parse(time.RFC3339, text)
	if err == nil && !p.IsZero() {
		return nil
	}
	if _, err := time.Parse(time.RFC3339, text+"Z"); err == nil {
		return errors.New("the time has no zone: add Z for UTC, or an offset such as +01:00")
	}
	return errors.New("use a time with seconds and a zone, such as 2027-01-05T09:30:00Z, or a duration before now, such as 15m or 24h")
}
