import Base
import Messages
import SiteMessages

/// The JSON forms of the review, which the command line and the HTTP API share.
extension ReviewBox {
  package var json: JSONObject {
    let box = region ?? PictureRegion()
    return [
      "box": .array([box.x, box.y, box.width, box.height].map { JSONValue($0) }),
      "frame": JSONValue(frameNumber), "frame_width": JSONValue(frameWidth),
      "frame_height": JSONValue(frameHeight),
    ]
  }
}

extension ReviewDecision {
  package var json: JSONObject {
    [
      "scope": .string(scope.name), "verdict": .string(verdict.name),
      "added": objects(added.map(\.json)), "cleared": objects(cleared.map(\.json)),
    ]
  }
}

extension ReviewPicture {
  package var json: JSONObject {
    [
      "file_id": .string(fileID.hex), "series_id": .string(seriesID.hex),
      "device_id": .string(deviceID.hex), "device": .string((device ?? ReviewDevice()).title),
      "reason": .string(reason.name), "state": .string(state.name), "remark": .string(remark),
      "files": JSONValue(files), "series_files": JSONValue(seriesFiles),
      "frames": JSONValue(frames), "width": JSONValue(width), "height": JSONValue(height),
      "description": .string(description), "date": .string(PatientStudy(date: date).shownDate),
      "found": objects(found.map(\.json)), "painted": objects(painted.map(\.json)),
      "decisions": objects(decisions.map(\.json)),
    ]
  }
}

extension ReviewGroup {
  package var title: String { device?.title ?? decision?.title ?? "" }

  /// Whether some pictures stay at the site until a person decides.
  package var waits: Bool { heldFiles > 0 }

  package var json: JSONObject {
    [
      "device_id": .string(deviceID.hex), "device": .string(title), "reason": .string(reason.name),
      "series": JSONValue(series), "held": JSONValue(heldFiles), "painted": JSONValue(paintedFiles),
      "blocked": JSONValue(blockedFiles), "unchanged": JSONValue(unchangedFiles),
      "decision": .object((decision ?? ReviewDecision(scope: .device)).json),
      "samples": objects(samples.map(\.json)),
    ]
  }
}

extension ReviewDiagnosis {
  package var waits: Bool { verdict == .unspecified }

  package var json: JSONObject {
    ["diagnosis": .string(value), "count": JSONValue(count), "verdict": .string(verdict.name)]
  }
}

extension ReviewEvent {
  package var json: JSONObject {
    [
      "command_id": .string(command.hex), "person": .string(person),
      "time_milliseconds": JSONValue(timeMilliseconds), "change": .string(change),
      "scope": .string(scope.name), "id": .string(scope == .diagnosis ? "" : subject.hex),
      "undo": .bool(isUndo),
    ]
  }
}

extension ReviewReply {
  /// The number of groups and diagnoses that wait for a decision.
  package var waiting: Int { groups.count(where: \.waits) + diagnoses.count(where: \.waits) }

  /// Returns the outcome of a change that was made as this command.
  package func json(of command: CommandID) -> JSONObject {
    [
      "command_id": .string(command.bytes.hex), "changed": .bool(changed),
      "change": .string(change), "remark": .string(remark),
    ]
  }
}

private func objects(_ all: [JSONObject]) -> JSONValue { .array(all.map { .object($0) }) }
