import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteMessages
import SiteRules

/// Lists the pictures that are painted out or held back, from the rows of the check.
struct ReviewPictures {
  let owner: Owner
  let context: CallContext

  private static let seriesAtOnce = 256
  private static let largestPage = 1000

  /// Returns a group for each device and reason: first those that wait, then the large ones.
  func groups(samples: Int, decisions: [ReviewDecision]) async throws -> [ReviewGroup] {
    var groups: [[UInt8]: ReviewGroup] = [:]
    let noticed = try await owner.checks(withToken: SeriesCheck.noticed).map(\.series)
    for part in noticed.parts(of: Self.seriesAtOnce) {
      let draft = try Draft(at: owner, context)
      try await Self.load(part, into: draft)
      for series in part {
        let listed = Self.pictures(of: series, in: draft).filter { $0.reason != .unspecified }
        for (reason, pictures) in Dictionary(grouping: Self.joined(listed), by: \.reason) {
          let first = pictures[0]
          let empty = ReviewGroup(deviceID: first.deviceID, device: first.device, reason: reason)
          groups[first.deviceID + Array(reason.name.utf8), default: empty]
            .add(series: pictures, keeping: samples)
        }
      }
    }
    var all = Array(groups.values)
    for decision in decisions where decision.scope == .device && !decision.isEmpty {
      if !all.contains(where: { $0.deviceID == decision.subject }) {
        all.append(ReviewGroup(deviceID: decision.subject, reason: .person))
      }
      for index in all.indices where all[index].deviceID == decision.subject {
        all[index].decision = decision
      }
    }
    return all.sorted {
      ($1.heldFiles, $1.series, $0.title, $0.reason.rawValue)
        < ($0.heldFiles, $0.series, $1.title, $1.reason.rawValue)
    }
  }

  /// Returns the pictures of a device, a series or a file after the selection's cursor, which is
  /// the ids of a series and a file.
  func page(_ selection: ReviewSelection) async throws -> ReviewReply {
    let limit =
      selection.limit == 0 ? Self.largestPage : min(Int(selection.limit), Self.largestPage)
    let lastSeries = Array(selection.after.prefix(SeriesID.byteCount))
    let lastFile = Array(selection.after.dropFirst(SeriesID.byteCount))
    var pictures: [ReviewPicture] = []
    func add(_ all: [ReviewPicture]) {
      let wanted = all.filter { selection.reason == .unspecified || $0.reason == selection.reason }
      pictures += wanted.dropFirst(wanted.firstIndex { $0.fileID == lastFile }.map { $0 + 1 } ?? 0)
    }
    if selection.deviceID.isEmpty {
      guard let subject = Subject(selection.id), [.file, .series].contains(subject.level) else {
        throw RPCError(.invalidArgument, "this needs the id of a file, a series or a device")
      }
      add(Self.joined(try await Self.load(subject, into: Draft(at: owner, context))))
    } else {
      let series = try await owner.checks(withToken: SeriesCheck.noticed)
        .filter { $0.device == selection.deviceID }.map(\.series)
        .filter { !$0.bytes.lexicographicallyPrecedes(lastSeries) }
      for part in series.parts(of: min(limit + 2, Self.seriesAtOnce)) where pictures.count <= limit
      {
        let draft = try Draft(at: owner, context)
        try await Self.load(part, into: draft)
        try await draft.loadDecisions(of: part, devices: [selection.deviceID])
        for one in part {
          if let checks = draft.pixelChecks(of: one), !checks.check.borrowedDigest.isEmpty {
            try await draft.loadDecisions(of: one, checks)
          }
          add(Self.joined(Self.pictures(of: one, in: draft).filter { $0.reason != .unspecified }))
        }
      }
    }
    guard pictures.count > limit else { return ReviewReply(pictures: pictures) }
    let last = pictures[limit - 1]
    return ReviewReply(pictures: Array(pictures[..<limit]), next: last.seriesID + last.fileID)
  }

  /// Loads the series of a file or a series with its decisions, and returns at least one picture.
  /// These are removed files if the subject has no others, because a data set may still give them
  /// out.
  static func load(_ subject: Subject, into draft: Draft) async throws -> [ReviewPicture] {
    try await draft.load([subject.bytes], .samples)
    let object =
      subject.level == .file
      ? draft.reviewedCopy(of: subject)?.object : draft.found.objects(of: subject).first
    guard let series = object?.lineage.series else { throw TargetResolver.notStored }
    // The page must not confirm that a withheld patient has a file.
    if object?.view?.isWithheld == true, draft.context.standIn == nil {
      throw RPCError(.failedPrecondition, "the patient is withheld, so nothing of this leaves")
    }
    try await load([series], into: draft)
    guard draft.needsPixelChecks(series) else {
      throw RPCError(.failedPrecondition, "synthetic pictures are neither checked nor reviewed")
    }
    try await draft.loadDecisions(of: series, draft.pixelChecks(of: series))
    let isRemoved = draft.visibleFiles(of: subject).isEmpty
    let found = pictures(of: series, in: draft, withRemoved: isRemoved).filter {
      subject.level == .series || $0.fileID == subject.bytes
    }
    guard !found.isEmpty else { throw TargetResolver.notStored }
    return found
  }

  private static func load(_ series: [SeriesID], into draft: Draft) async throws {
    try await draft.load(series.map(\.bytes), .everything)
    try await draft.loadPixelChecks(of: series)
  }

  /// Returns a picture for each visible file of a series, in the order of their Instance Numbers.
  private static func pictures(of series: SeriesID, in draft: Draft, withRemoved: Bool = false)
    -> [ReviewPicture]
  {
    let checks = draft.pixelChecks(of: series)
    let decided = draft.decisions(of: series, checks)
    let device = checks?.check.device
    let deviceID = device.map(draft.naming.deviceID) ?? []
    let hasSkull = checks?.files.values.contains(where: \.isHead) == true
    let collection = draft[.series(series)].facts.collection
    let ofDevice: ReviewDecision? = draft[.decision(deviceID)].value()
    let files = withRemoved ? draft.copies(in: series) : draft.visibleFiles(of: .series(series))
    let copies = files.filter { $0.object.view?.isWithheld == false }
    let ordered = copies.map { (place: $0.place, copy: $0) }.sorted { $0.place < $1.place }
    return ordered.map(\.copy).compactMap { copy in
      guard let id = FileID(copy.file.fileID) else { return nil }
      var picture = ReviewPicture(of: copy, among: copies.count)
      picture.deviceID = deviceID
      picture.device = device
      picture.decisions = decided.decisions(about: copy, checks, device: ofDevice).all
      let stays = copy.object.common.staysAtSite
      let verdict = checks?.verdict(on: id, in: collection) ?? .failure(.unchecked)
      picture.describe(
        checks?.files[id], inSkull: hasSkull,
        stays.isEmpty ? verdict : .failure(.staysAtSite(stays))
      )
      return picture
    }
  }

  /// Replaces the pictures of one series that show nothing of their own by their middle one.
  private static func joined(_ pictures: [ReviewPicture]) -> [ReviewPicture] {
    func kind(_ picture: ReviewPicture) -> [UInt8]? {
      guard picture.found.isEmpty, [.unspecified, .head, .person].contains(picture.reason) else {
        return nil
      }
      return ReviewPicture(reason: picture.reason, state: picture.state, painted: picture.painted)
        .encoded()
    }
    let kinds = pictures.map(kind)
    let places = Dictionary(grouping: pictures.indices) { kinds[$0] }
    return pictures.indices.compactMap { index in
      guard kinds[index] != nil, let same = places[kinds[index]] else { return pictures[index] }
      guard index == same[same.count / 2] else { return nil }
      var whole = pictures[index]
      whole.files = UInt32(same.count)
      return whole
    }
  }
}

extension FileCopy {
  /// What orders the files of a series.
  fileprivate var place: (UInt32, String) {
    let numbers = object.view?.summary.instanceNumbers ?? []
    return (numbers.dropFirst(Int(file.number)).first ?? 0, file.fileID.hex)
  }
}

extension ReviewPicture {
  fileprivate init(of copy: FileCopy, among count: Int) {
    let metadata = copy.object.common
    self.init(
      fileID: copy.file.fileID, seriesID: copy.object.lineage.series.bytes, files: 1,
      seriesFiles: UInt32(count), frames: max(1, metadata.frames),
      width: metadata.displayedSize.width, height: metadata.displayedSize.height,
      description: metadata.dicom?.seriesDescription ?? "", date: metadata.dicom?.studyDate ?? "")
    if description.isEmpty { description = metadata.dicom?.studyDescription ?? "" }
  }

  /// Sets the boxes, the reason and the state.
  fileprivate mutating func describe(
    _ check: FileFinding?, inSkull: Bool, _ verdict: Result<Permit, Gate.Refusal>
  ) {
    found = check?.found ?? []
    painted = check?.painted ?? []
    if let check, check.width > 0 {
      width = check.width
      height = check.height
    }
    var isUnchecked = check?.failure.isEmpty == false
    switch verdict {
    case .success(let permit):
      painted = permit.boxes
      state = painted.isEmpty ? .unchanged : .painted
    case .failure(.blocked): state = .blocked
    case .failure(let refusal):
      state = .held
      remark = refusal.description
      // No decision lets such a file leave, and a new file only waits for its turn.
      if case .staysAtSite = refusal { return }
      if refusal == .unchecked || refusal == .noSharedForm { return }
      if refusal == .noDetector { isUnchecked = true }
    }
    let reasons: [(holds: Bool, reason: ReviewReason)] = [
      (isUnchecked, .unchecked), (check?.isDocument == true, .document), (!found.isEmpty, .text),
      (inSkull, .head), (state != .unchanged, .person),
    ]
    reason = reasons.first(where: \.holds)?.reason ?? .unspecified
  }
}

extension ReviewGroup {
  /// Counts the pictures of one series. The samples are from different series, held ones first.
  fileprivate mutating func add(series pictures: [ReviewPicture], keeping limit: Int) {
    series += 1
    for picture in pictures {
      switch picture.state {
      case .unchanged: unchangedFiles += UInt64(picture.files)
      case .painted: paintedFiles += UInt64(picture.files)
      case .blocked: blockedFiles += UInt64(picture.files)
      default: heldFiles += UInt64(picture.files)
      }
    }
    let all = samples + [pictures.first { $0.state == .held } ?? pictures[0]]
    samples = Array(
      (all.filter { $0.state == .held } + all.filter { $0.state != .held }).prefix(limit))
  }
}

/// A series with the row of its check.
struct CheckedSeries {
  let series: SeriesID
  /// The id of the series' device.
  let device: [UInt8]
  let check: SeriesCheck
}

extension Owner {
  /// Returns the checked series whose rows have this token, in the order of their ids.
  func checks(withToken token: [UInt8]) async throws -> [CheckedSeries] {
    let draft = try Draft(at: self, .background(seconds: 600))
    try await draft.load([], .samples, typed: [token])
    let all = draft.rows(withToken: token).compactMap { row -> CheckedSeries? in
      guard let series = SeriesID(row.facts.parent), let check: SeriesCheck = row.value() else {
        return nil
      }
      let device = check.device.map(draft.naming.deviceID) ?? []
      return CheckedSeries(series: series, device: device, check: check)
    }
    return all.sorted { $0.series < $1.series }
  }
}
