import Base
import Cases
import ImagePipeline
import Keys
import MasterState
import Messages
import SiteMessages
import SiteRules

extension StudyAttachment {
  /// The types of the rows whose later versions a restore must read for this attachment.
  /// ``LaterDecisions`` has objections and holds, because masters keep those without any key.
  fileprivate var laterRowTypes: [RowType] {
    switch self {
    case .block, .box: [ReviewDecision.rowType, KeptProtection.rowType]
    case .release: [ReviewDecision.rowType]
    case .doubt: [StudyDoubts.rowType]
    case .objection, .hold: []
    case .report, .diagnosis, .label, .mark, .listEntry, .placeInSet: []
    case .features, .pixelFindings, .pseudonymisedForm: []
    }
  }
}

/// The versions of protecting rows from after the restored time (docs/design/archive.md,
/// section 6). Each version counts, because a thief may have written the last one.
struct LaterProtections {
  static let types = Set(
    StudyAttachment.allCases.filter { $0.fate(at: .restore) == .stricterWins }
      .flatMap(\.laterRowTypes).map(\.number))

  /// The rows of each site, by a hash of their versions.
  private var rows: [String: [[UInt8]: PlainRow]] = [:]

  var isEmpty: Bool { rows.isEmpty }
  var digest: [UInt8] { sha256(Array(rows.values.flatMap(\.keys).inOrder.joined())) }

  /// Keeps a fact if it is such a row, and its site has sealed it.
  mutating func add(_ fact: Fact, keys: KeyRing) {
    guard let site = fact.key?.scope, case .row(let stated) = fact.value, let sealed = stated.row,
      Self.types.contains(sealed.facts?.type ?? 0),
      let row = try? RowCipher(site: site, keys: keys).open(sealed)
    else { return }
    rows[site, default: [:]][sha256(sealed.sealed)] = row
  }

  /// Returns the rows of a site, the earlier versions first.
  func rows(at site: String) -> [PlainRow] {
    (rows[site] ?? [:]).values.sorted { $0.version < $1.version }
  }
}

extension RestoredSite {
  /// Gives the rows the stricter of their restored and their later states, and keeps the pictures
  /// concerned from leaving until the owner has applied that.
  func keep(_ protections: LaterProtections, along filings: [LaterFiling]) throws {
    let origins = Dictionary(grouping: filings, by: \.laterStudy)
    var concerned: Set<SeriesID> = []
    var diagnoses: Set<[UInt8]> = []
    var doubted: Set<StudyID> = []
    for later in protections.rows(at: site) {
      guard try table.present(later.name)?.version ?? 0 < later.version else { continue }
      if let kept: KeptProtection = later.value() {
        concerned.formUnion(try keep(kept))
      } else if let doubts: StudyDoubts = later.value() {
        let studies = [later.facts.parent] + (origins[later.facts.parent] ?? []).map(\.study)
        for study in studies.compactMap({ StudyID($0) }) where try keep(doubts, of: study) {
          doubted.insert(study)
        }
      } else if let decision = try keep(decision: later) {
        if decision.scope == .diagnosis { diagnoses.insert(decision.subject) }
        if decision.scope == .device { concerned.formUnion(try series(checked: decision.subject)) }
        if let series = SeriesID(later.facts.parent) { concerned.insert(series) }
      }
    }
    for series in concerned { try holdBack(series) }
    for study in doubted { try unshare(study.bytes) }
    try withdraw(diagnoses: diagnoses)
    if !concerned.isEmpty || !diagnoses.isEmpty {
      findings.remark(
        "the stricter decisions of the review at the site \(site) stay in force, for"
          + " \(concerned.count) series and \(diagnoses.count) diagnoses")
    }
    for study in doubted.sorted() {
      findings.remark("the study \(study.shortID) at the site \(site) stays in doubt")
    }
  }

  /// Returns the decision of a row if a later version makes it stricter.
  private func keep(decision later: PlainRow) throws -> ReviewDecision? {
    let series = SeriesID(later.facts.parent)
    guard later.facts.type == ReviewDecision.rowType.number,
      try series == nil || table.present(RowName(.series, later.facts.parent)) != nil,
      let restored = try row(later.name),
      let named = restored.value(ReviewDecision.self) ?? later.value(ReviewDecision.self)
    else { return nil }
    var empty = ReviewDecision(scope: named.scope, subject: named.subject, title: named.title)
    empty.device = named.device
    let old = restored.value(ReviewDecision.self) ?? empty
    let new = old.stricter(later.value(ReviewDecision.self) ?? empty)
    guard new != old, !new.isEmpty || !old.isEmpty else { return nil }
    let tokens = restored.typedValue == nil ? later.facts.tokens : restored.facts.tokens
    try edit(later.name, as: .review) {
      $0.set(new, parent: series.map(Subject.series), tokens: tokens)
    }
    return new
  }

  /// Keeps a protection for each copy of its pictures, and returns the series that have such. The
  /// decision itself may be about a corrected copy, which the restored state lacks.
  private func keep(_ later: KeptProtection) throws -> [SeriesID] {
    guard later.protects else { return [] }
    let kept = later.detached
    let concerned = try kept.pictures.flatMap { picture -> [SeriesID] in
      let token = picture.pixels.isEmpty ? [] : SeriesCheck.token(ofPixels: picture.pixels)
      return try series(withFile: picture.instance) + series(checked: token)
    }
    // A later upload may come again, so its protection stays too.
    let isNew = try edit(kept.name, as: .derive) { $0.set(kept, parent: nil, tokens: kept.tokens) }
    return isNew ? concerned : []
  }

  /// Raises the later doubts about a study, and returns whether any is new.
  private func keep(_ later: StudyDoubts, of study: StudyID) throws -> Bool {
    guard let patient = try table.present(RowName(.study, study.bytes))?.facts?.parent,
      let old = try row(.doubts(study)).map({ $0.value(StudyDoubts.self) ?? StudyDoubts() })
    else { return false }
    var new = old
    // The restore itself answers a doubt if it returns the study to the patient whom that names.
    for doubt in later.open where doubt.reason != .unfinishedImport && doubt.otherPatient != patient
    {
      new.raise(doubt)
    }
    if new == old { return false }
    return try edit(.doubts(study), as: .identify) {
      $0.set(new, parent: .study(study), tokens: new.tokens)
    }
  }

  /// Returns the series whose checks have a token.
  private func series(checked token: [UInt8]) throws -> [SeriesID] {
    if token.isEmpty { return [] }
    let rows = try state.typedRowIndex(of: site).names(.token(token)).compactMap(table.present)
    return rows.compactMap(\.facts).filter { $0.type == SeriesCheck.rowType.number }
      .compactMap { SeriesID($0.parent) }
  }

  /// Blocks all files in the check of a series, and takes its marks. So the owner applies the
  /// decisions again, which needs no new look at the pixels.
  private func holdBack(_ series: SeriesID) throws {
    try unshare(series.bytes)
    guard let stored = try row(.check(series)), let check: SeriesCheck = stored.value() else {
      return
    }
    let pages = try check.pageNames(of: series).map { try row($0)?.typedValue ?? [] }
    var checks = CheckedPixels(check, pages: pages) ?? CheckedPixels(check)
    checks.files = checks.files.mapValues { finding in
      var blocked = finding
      blocked.isBlocked = true
      return blocked
    }
    checks.check.isOpen = false
    let rows = checks.rows
    for (index, page) in rows.pages.enumerated() {
      try edit(.checkPage(series, page: index), as: .derive) {
        $0.set(page, parent: .series(series))
      }
    }
    let tokens = stored.facts.tokens.filter { !check.marks.contains($0) }
    try edit(.check(series), as: .derive) {
      $0.set(rows.check, parent: .series(series), tokens: tokens)
    }
  }

  /// Takes diagnoses that are no longer approved out of what leaves.
  private func withdraw(diagnoses tokens: Set<[UInt8]>) throws {
    if tokens.isEmpty { return }
    let naming = try SiteNaming(site: site, keys: keys)
    for name in try state.typedRowIndex(of: site).names(.type(UnknownDiagnoses.rowType.number)) {
      guard let listed = try row(name)?.value(UnknownDiagnoses.self),
        !tokens.isDisjoint(with: listed.tokens)
      else { continue }
      try edit(RowName(.labels, listed.subject), as: .rewrap) { row in
        let leaving = row.content.leavingDiagnoses
        row.content.shareDiagnoses {
          leaving.contains($0) && !tokens.contains(naming.token(ofDiagnosis: $0))
        }
      }
    }
    // Daemons keep the verdicts until this row changes.
    try edit(.reviewWork([]), as: .derive) {
      $0.set(
        ReviewWork(isPending: true), parent: nil,
        tokens: [Runtime.entropy.bytes(ObjectLimits.tokenBytes)])
    }
  }
}
