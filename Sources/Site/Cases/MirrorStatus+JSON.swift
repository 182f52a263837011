import Base
import Messages

extension MirrorStatus {
  /// The verdict about a mirror. Each case applies only if none above it does.
  package enum State: String {
    case off
    /// The PACS was not compared for too long.
    case behind
    /// The last step has failed.
    case failing
    /// The first round has not ended.
    case copying
    case incomplete
    case complete
  }

  package var state: State {
    if hours == "off" { return .off }
    if isBehind { return .behind }
    if !problem.isEmpty { return .failing }
    if rounds == 0 || comparedAtMilliseconds == 0 || waitingStudies > 0 { return .copying }
    return incompleteDays > 0 ? .incomplete : .complete
  }

  /// The form that the command line and the HTTP API share.
  package var json: JSONObject {
    let calendar = years.map { year -> JSONValue in
      .object(["year": JSONValue(year.year), "days": .string(year.days)])
    }
    return [
      "pacs": .string(pacs), "state": .string(state.rawValue), "hours": .string(hours),
      "paused": .bool(isPaused), "problem": .string(problem), "lag_seconds": JSONValue(lagSeconds),
      "compared_at_milliseconds": JSONValue(comparedAtMilliseconds), "rounds": JSONValue(rounds),
      "studies": JSONValue(studies), "waiting_studies": JSONValue(waitingStudies),
      "missing_objects": JSONValue(missingObjects), "incomplete_days": JSONValue(incompleteDays),
      "bytes_per_second": JSONValue(bytesPerSecond), "studies_per_hour": JSONValue(studiesPerHour),
      "expected_end_milliseconds": JSONValue(expectedEndMilliseconds),
      "undated": .string(undated), "undated_studies": JSONValue(undatedStudies),
      "calendar": .array(calendar),
    ]
  }
}
