package rabbitconf

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// applyMQTTAndSTOMP translates the keys of these plugins that are neither simple mappings nor
// listeners. It reports whether it has handled the key.
func (l *loader) applyMQTTAndSTOMP(e entry) (bool, error) {
	plugin, key, _ := strings.Cut(e.key, ".")
	if name := strings.TrimPrefix(plugin, "web_"); name != "mqtt" && name != "stomp" {
		return false, nil
	}
	flag, enabled := strings.ReplaceAll(plugin, "_", "-"), slices.Contains(l.plugins, "rabbitmq_"+plugin)
	switch family, name, _ := strings.Cut(key, "."); {
	case (family == "tcp" || family == "ssl") && (name == "port" || name == "ip"):
		prefix := plugin + "." + family
		port := cmp.Or(l.value(prefix+".port"), webPorts[prefix])
		return l.applyPluginListener(prefix+".listener", entry{e.key, l.value(prefix+".ip") + ":" + port, e.place}), nil
	case key == "ws_path": // every path is served
		return true, nil
	case key == "proxy_protocol" && e.value == "true":
		return true, errors.Join(l.addItem("proxy-protocol", flag, e), l.addItem("proxy-protocol", flag+"s", e))
	case key == "proxy_protocol":
		return e.value == "false", nil
	case key == "max_session_expiry_interval_seconds" && plugin == "mqtt":
		// FireMQ's 0 is no limit, and less than a second keeps no session.
		l.set("mqtt-max-session-expiry", cmp.Or(map[string]string{"infinity": "0", "0": "1ms"}[e.value], e.value), e)
		return true, nil
	case !enabled || name == "listener":
	case family == "ssl" && name != "backlog" && e.value != l.value("ssl_options."+name):
		return true, fmt.Errorf("all TLS listeners share their settings; give ssl_options.%s the same value", name)
	case family == "ssl":
		return name != "backlog", nil
	case strings.HasPrefix(key, "ssl_cert_"):
		return true, errors.New("unsupported security setting; remove it to run without this protection")
	}
	return false, nil
}

var webPorts = map[string]string{"web_mqtt.tcp": "15675", "web_mqtt.ssl": "15676", "web_stomp.tcp": "15674", "web_stomp.ssl": "15673"}
