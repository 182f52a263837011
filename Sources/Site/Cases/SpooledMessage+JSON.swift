import Base
import SiteMessages

extension SpooledMessage {
  /// The message as the command line and the HTTP API show it.
  package var json: JSONObject {
    [
      "number": JSONValue(number), "sender": .string(sender), "message_type": .string(messageType),
      "control_id": .string(controlID), "received_at_milliseconds": JSONValue(number),
      "reason": .string(reason),
    ]
  }
}
