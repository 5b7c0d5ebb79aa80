package adminsock

import (
	"context"
	"fmt"
	"net/http"
)

// CheckFallback guards the HTTP listener that a command tries when it finds no admin socket. During
// a migration that port often belongs to RabbitMQ, which would accept guest and apply the command.
// Only FireMQ serves /healthz. If nothing responds, the command's own request reports that.
func CheckFallback(ctx context.Context, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/healthz", nil)
	if err != nil {
		return nil
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil
	}
	response.Body.Close()
	if response.StatusCode != http.StatusNotFound {
		return nil
	}
	return fmt.Errorf("no running FireMQ was found, and %s is another server, such as RabbitMQ: "+
		"start FireMQ and set FIREMQ_DATA to its data directory, or select a broker with FIREMQ_HTTP_URL", url)
}
