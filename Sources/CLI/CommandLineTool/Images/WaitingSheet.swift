import Base
import Cases
import ClusterClient
import Messages
import SiteClient
import SiteMessages
import Terminal

/// What `label --waiting` shows and drops.
struct WaitingSheet {
  let owner: Site
  let output: Output

  func list() async throws -> ExitStatus {
    let reports = try await owner.waitingReports()
    let titles = ["ID", "ACCESSION", "PATIENT", "RECEIVED", "EXPIRES", "REASON"]
    var table = Table(titles.map { Table.Column($0) })
    for report in reports {
      output.emit(JSONObject("waiting", of: report))
      let expiry = report.expiresAtMilliseconds
      table.add([
        report.id.shortID, report.isMerge ? "(merge)" : printable(report.accession),
        printable(report.patientIDs.joined(separator: ", ")),
        Units.time(milliseconds: report.receivedAtMilliseconds),
        expiry == 0 ? "never" : Units.time(milliseconds: expiry), printable(report.reason),
      ])
    }
    if !reports.isEmpty { output.print(table.withoutEmptyColumns) }
    output.print(Self.summary(of: reports))
    if reports.contains(where: { $0.expiresAtMilliseconds == 0 }) {
      output.print(
        "a report that does not fit is delivered once its patient is corrected or merged;")
      output.print("'sfmedir label --waiting --drop ID' drops one that is wrong")
    }
    return .success
  }

  static func summary(of all: [WaitingReport]) -> String {
    let merges = all.count { $0.isMerge }
    let reports = Units.count(all.count - merges, "report")
    return reports + (merges == 0 ? "" : " and \(Units.count(merges, "merge"))") + " waiting"
  }

  func drop(_ prefixes: [IDPrefix]) async throws -> ExitStatus {
    let waiting = try await owner.waitingReports().map { (id: $0.id, digits: $0.id.hex) }
    let ids = try prefixes.map { prefix -> [UInt8] in
      let fitting = waiting.filter { $0.digits.hasPrefix(prefix.digits) }
      guard fitting.count == 1 else {
        throw CommandFailure(
          .notFound, "\(fitting.count) waiting reports have the id \(prefix.digits)",
          advice: "nothing was dropped; 'sfmedir label --waiting' lists the ids")
      }
      return fitting[0].id
    }
    let dropped = try await owner.dropWaiting(ids)
    for (id, isDropped) in zip(ids, dropped) {
      output.emit(["type": "waiting", "id": .string(id.hex), "dropped": .bool(isDropped)])
    }
    output.print("\(Units.count(dropped.count { $0 }, "report")) dropped")
    return .success
  }
}
