import Base
import Messages
import SiteMessages

/// The JSON forms of findings, which the command line and the HTTP API share.
extension FindingDefinition {
  package var json: JSONObject {
    let isListed =
      !source.isEmpty || isOff
      || StarterList.all.contains { $0.findings.contains { $0.name == name } }
    return [
      "name": .string(name), "text": .string(words), "author": .string(author),
      "source": .string(source), "listed": .bool(isListed), "off": .bool(isOff),
    ]
  }
}

extension SavedFindings {
  /// The id of the site's setting that has this value.
  package static let rowID = Array("saved findings 1".utf8)
}

extension FindingStatus {
  package var isUsed: Bool { obstacle.isEmpty }

  package var json: JSONObject {
    func share(_ millionths: UInt32) -> JSONValue {
      auroc == 0 ? .null : JSONValue(Double(millionths / 1000) / 1000)
    }
    return [
      "name": .string(name), "present": JSONValue(present), "absent": JSONValue(absent),
      "unknown": JSONValue(unknown), "auroc": share(auroc), "auroc_without": share(aurocWithout),
      "used": .bool(isUsed), "obstacle": .string(obstacle), "campaign": .string(campaign),
    ]
  }
}

extension FindingCard {
  package var json: JSONObject {
    [
      "kind": .string(kind), "patients": JSONValue(patients), "obstacle": .string(obstacle),
      "findings": .array(findings.map { .object($0.json) }),
    ]
  }
}

extension FindingsReply {
  /// The end of the obstacle while some series' derived rows are missing.
  package static let awaitsDevices = "series wait until an owner has read their device"

  /// The cards and the state of the learning, without the definitions.
  package var cardsJSON: JSONObject {
    [
      "cards": .array(cards.map { .object($0.json) }), "learning": .bool(isLearning),
      "obstacle": .string(obstacle),
    ]
  }
}

extension FindingGroups {
  /// The caution that goes with each list that is grouped by findings.
  package static let caution = "A finding that is not shown is not excluded."

  package var json: JSONObject {
    [
      "kind": .string(kind), "plausible": JSONValue(plausible), "used": JSONValue(used),
      "caution": .string(Self.caution),
    ]
  }
}
