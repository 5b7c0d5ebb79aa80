package ui

import (
	"bytes"
	"cmp"
	"flag"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/firemq/firemq/internal/must"
)

var images = flag.String("images", "", "write the manual's screenshots to this `directory`")

// TestScreenshots is "make screenshots". Without -images, it checks only that the script works.
func TestScreenshots(t *testing.T) {
	t.Parallel()
	history := "HISTORY_MS=0"
	if *images != "" {
		history = "HISTORY_MS=75000" // the charts show a minute
	}
	taken := t.TempDir()
	runOnSample(t, "screenshots.js", "IMAGES="+taken, history)
	for _, file := range must.Get(os.ReadDir(taken))(t) {
		original := must.Get(os.ReadFile(filepath.Join(taken, file.Name())))(t)
		var small bytes.Buffer
		encoder := png.Encoder{CompressionLevel: png.BestCompression}
		must.Succeed(t, encoder.Encode(&small, withPalette(must.Get(png.Decode(bytes.NewReader(original)))(t))))
		must.Succeed(t, os.WriteFile(filepath.Join(cmp.Or(*images, taken), file.Name()), small.Bytes(), 0o644))
	}
}

// withPalette keeps the 256 most frequent colours, which more than halves the file. The others are
// at the edges of letters and lines.
func withPalette(src image.Image) image.Image {
	bounds := src.Bounds()
	pixels := map[color.Color]int{}
	for y := bounds.Min.Y; y < bounds.Max.Y; y++ {
		for x := bounds.Min.X; x < bounds.Max.X; x++ {
			pixels[src.At(x, y)]++
		}
	}
	colours := slices.SortedFunc(maps.Keys(pixels), func(a, b color.Color) int { return pixels[b] - pixels[a] })
	dst := image.NewPaletted(bounds, colours[:min(len(colours), 256)])
	draw.Draw(dst, bounds, src, bounds.Min, draw.Src)
	return dst
}
