import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import SiteMessages

/// The versions that masters keep of the rows under one id or token.
struct LabelPast {
  private var histories: [RowName: [PlainRow]] = [:]

  init(under name: [UInt8], at draft: Draft) async throws {
    let request = ReadRowsRequest(selection: .historyOf(name))
    let found = try await draft.owner.rows.read(request, draft.context)
    for sealed in found.rows where [.study, .series, .labels, .typed].contains(sealed.kind) {
      if let row = try? found.cipher.open(sealed) { histories[row.name, default: []].append(row) }
    }
    histories = histories.mapValues { rows in rows.sorted { $0.version < $1.version } }
  }

  /// The names of all rows, in order.
  var names: [RowName] { histories.keys.sorted { $0.id.lexicographicallyPrecedes($1.id) } }

  /// Returns the readable versions of a row, the oldest first.
  func versions(of name: RowName) -> [PlainRow] { histories[name] ?? [] }

  /// Returns the row of a study as it was when another row was written. If that version has
  /// expired, the result is the oldest one that is left.
  func row(of study: StudyID, at written: PlainRow) -> PlainRow? {
    let all = versions(of: .study(study))
    return all.last { $0.writtenAt <= written.writtenAt } ?? all.first
  }

  /// Returns the version with which a row of labels has got a statement for the last time.
  func origin(of statement: [Label], in name: RowName) -> PlainRow? {
    var origin: PlainRow?
    for row in versions(of: name).reversed() {
      if row.content.labels.has(statement: statement) {
        origin = row
      } else if origin != nil {
        break
      }
    }
    return origin
  }
}

extension PlainRow {
  /// Returns the patient or the study that has a row of labels, or its series or file.
  ///
  /// - Parameter study: returns the id of a series' study.
  func anchor(study: (SeriesID) -> [UInt8]?) -> Subject? {
    switch Subject(name.id) {
    case .series(let series): return study(series).flatMap { Subject($0) }
    case .file: return SeriesID(facts.parent).flatMap(study).flatMap { Subject($0) }
    case let subject: return subject
    }
  }

  /// The subject of a row of labels, without the token of a file's instance.
  var holder: StatementLedger.Holder? {
    guard let subject = Subject(name.id) else { return nil }
    let series = subject.level == .series ? name.id : facts.parent
    return StatementLedger.Holder(subject: subject, series: SeriesID(series))
  }
}
