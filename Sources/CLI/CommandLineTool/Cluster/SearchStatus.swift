import Base
import Cases
import ClusterClient
import Messages
import RPC
import SiteMessages
import Terminal

extension Role {
  var hasEncoder: Bool { self == .imageOwner || self == .imageUser }
}

/// What `status` says about a daemon's model, encoder and heads.
extension NodeStatusReply {
  var searchLines: [String] {
    recodingLines + encoderLines + attributeLines + sentenceLines
      + doubtLines + waitingLines + objectorLines
      + (pixels.map { [$0.line(of: node)] } ?? [])
  }

  private var doubtLines: [String] {
    guard doubtsProblem.isEmpty else {
      return ["doubts of \(node): it is unknown whether studies are in doubt: \(doubtsProblem)"]
    }
    guard studiesInDoubt > 0 else { return [] }
    let count = studiesInDoubt == 1 ? "1 study is" : "\(studiesInDoubt) studies are"
    return ["doubts of \(node): \(count) in doubt; decide with 'sfmedir patient show'"]
  }

  private var waitingLines: [String] {
    guard reportsProblem.isEmpty else {
      return ["waiting reports of \(node): it is unknown if any need a person: \(reportsProblem)"]
    }
    let bound = hasMoreReports ? "at least " : ""
    let counts = [
      (refusedReports, "cannot be applied to the pictures that have come"),
      (overdueReports, "without pictures after 90 days"),
    ]
    return counts.filter { $0.0 > 0 }.map { count, trouble in
      "waiting reports of \(node): \(bound)\(count) \(trouble); see 'sfmedir label --waiting'"
    }
  }

  private var objectorLines: [String] {
    headsWithObjectors.map { campaign in
      "pooled head of the campaign \(printable(campaign)): has learned from a patient who has"
        + " objected since; pool it again"
    }
  }

  private var sentenceLines: [String] {
    if sentenceModel.isEmpty { return [] }
    let backlog =
      reportsToEmbed == 0 ? "no report waits" : "the reports of \(reportsToEmbed) series wait"
    return ["sentence model of \(node): \(printable(sentenceModel)); \(backlog)"]
  }

  private var attributeLines: [String] {
    guard seriesToDerive > 0 else { return [] }
    let options = Filter.all.filter { Attribute.derived.map(\.name).contains($0.name) }
      .map { "--\($0.option ?? $0.name)" }
    return [
      "attributes of \(node): \(options.joined(separator: ", ")) cannot compare \(seriesToDerive)"
        + " series yet; an owner reads them, after 'sfmedir admin upgrade' if that is due"
    ]
  }

  private var recodingLines: [String] {
    guard filesToRecode > 0 else { return [] }
    let files = Units.count(filesToRecode, "file")
    if role == Role.imageOwner.rawValue { return ["model of \(node): \(files) to re-code"] }
    return [
      "model of \(node): searches may miss \(files) with the codes of another model;"
        + " an owner is still re-coding, or has another model file"
    ]
  }

  private var encoderLines: [String] {
    guard !encoderName.isEmpty else {
      return [
        "encoder of \(node): none, so searches are less accurate; see 'sfmedir admin model "
          + "fetch --help'"
      ]
    }
    let backlog =
      filesToEmbed == 0
      ? "all files are embedded" : "\(Units.count(filesToEmbed, "file")) to embed"
    return ["encoder of \(node): \(encoderName) (\(encoderVersion.prefix(16))); \(backlog)"]
      + furtherEncoders.map {
        "encoder of \(node) for \($0.use): \($0.name) (\($0.version.prefix(16)))"
      }
      + heads.map { "head \($0.key) of \(node): \($0.text)" }
  }

  /// Names each kind of file in which two daemons differ.
  func differences(from other: NodeStatusReply) -> [String] {
    let settings = [("model", \Self.modelVersion), ("encoder", \Self.encoderVersion)]
    let lines = settings.filter { self[keyPath: $1] != other[keyPath: $1] }.map { setting, _ in
      "\(node) and \(other.node) have different \(setting)s; set '\(setting)' to the same file"
    }
    // Former encoders embed nothing, so only users need them.
    let tables = [self, other].map { $0.furtherEncoders.filter { !$0.modalities.isEmpty } }
    guard tables[0] != tables[1] else { return lines }
    return lines + [
      "\(node) and \(other.node) have different encoders for some modality; give 'encoder' the"
        + " same files"
    ]
  }

  func addSearchFacts(to line: inout JSONObject) {
    line["encoder"] = .string(encoderName)
    line["encoder_version"] = .string(encoderVersion)
    if !furtherEncoders.isEmpty { line["encoders"] = encodersJSON }
    if !encoderProblem.isEmpty { line["encoder_problem"] = .string(encoderProblem) }
    line["files_to_recode"] = JSONValue(filesToRecode)
    line["series_to_derive"] = JSONValue(seriesToDerive)
    line["files_to_embed"] = JSONValue(filesToEmbed)
    if !sentenceModel.isEmpty {
      line["sentence_model"] = .string(sentenceModel)
      line["reports_to_embed"] = JSONValue(reportsToEmbed)
    }
    line["jobs"] = jobsJSON
    pixels?.add(to: &line)
    if role == Role.imageOwner.rawValue {
      line["studies_in_doubt"] = doubtsProblem.isEmpty ? JSONValue(studiesInDoubt) : JSONValue.null
      line["refused_reports"] = reportsProblem.isEmpty ? JSONValue(refusedReports) : JSONValue.null
      line["overdue_reports"] = reportsProblem.isEmpty ? JSONValue(overdueReports) : JSONValue.null
      line["heads_with_objectors"] = .array(headsWithObjectors.map { .string($0) })
    }
    if let findings { line["findings"] = .object(findings.cardsJSON) }
    if !heads.isEmpty { line["heads"] = .array(heads.map { .object($0.object) }) }
  }
}
