import Base
import Cases
import Catalogue
import Dicom
import Messages
import RPC
import Similarity
import SiteMessages
import SiteRules

/// Answers `ListSeries` from the catalogue.
struct SeriesListing<Request: WireMessage> {
  private typealias Row = (entry: SeriesEntry, number: UInt32)

  private let call: ServerCall<Request, ListSeriesReply>
  private let request: ListingQuestion
  private let view: CatalogueView
  private var index: CatalogueIndex { view.index }
  private let priors: PriorFinder
  private var reply = ListSeriesReply()
  private var replyBytes = 0
  /// The listed series by their numbers, and their patients and studies.
  private var numbers: Set<UInt32> = []
  private var omitted: Set<UInt32> = []
  private var patients: Set<PatientID> = []
  private var studies: Set<StudyID> = []
  private var files: UInt64 = 0
  private var omittedFiles: UInt64 = 0
  /// The review that takes the listed series instead of the reply, if the request asks for one.
  private var quality: QualityReview?

  /// The size of a message with several items. A series with long reports gets one of its own.
  private static var maximumReplyBytes: Int { 256 << 10 }
  private static var maximumFeatures: Int { 256 }
  private static var maximumStudies: Int { 32 }

  private init(
    call: ServerCall<Request, ListSeriesReply>, request: ListingQuestion,
    view: CatalogueView
  ) {
    self.call = call
    self.request = request
    self.view = view
    priors = PriorFinder(view)
    quality = request.quality.map { QualityReview(key: $0.key) }
  }

  static func run(
    _ request: ListingQuestion, _ call: ServerCall<Request, ListSeriesReply>, at user: ImageUser
  )
    async throws
  {
    let site = call.context.identity.opensFiles ? nil : user.site
    guard !request.withOmissions || !request.withCounts else {
      throw RPCError(.invalidArgument, "a listing has either counts or omissions")
    }
    guard site == nil || !request.withFeatures && request.quality == nil else {
      throw RPCError(.permissionDenied, "embeddings need the role reader or researcher")
    }
    try request.checkPriors(at: user)
    let subjects = try CatalogueView.subjects(request.ids) + QualityReview.subjects(of: request)
    let pass = request.quality == nil ? nil : try await user.reviews.enter(for: call.context.caller)
    defer { pass?.leave() }
    func access(_ purpose: Purpose) -> CaseAccess {
      CaseAccess(
        user: user, context: call.context, purpose: purpose,
        maximumAgeMilliseconds: request.maximumAgeMilliseconds,
        use: request.recent ? .glance : .exact)
    }
    func condition(_ access: CaseAccess, of given: SeriesFilter? = nil) throws -> Condition {
      var filter = given ?? request.filter ?? SeriesFilter()
      filter.consented = access.purpose != .care && !access.listsHeld
      let condition = try user.condition(filter)
      return site.map { condition.narrowed(toSite: $0) } ?? condition
    }
    let own = access(request.purpose.ofSelection(by: request.filter))
    let admitted = try condition(own)
    let view = try await CatalogueView(current: own)
    // A caller learns of an omission only if it could list those files for another purpose.
    var wider = access(.care)
    wider.listsHeld = wider.purpose == .research
    let scope =
      request.withOmissions && !own.isOffline
      ? CatalogueView(index: view.index, access: wider) : view
    var listing = SeriesListing(call: call, request: request, view: view)
    if request.ids.isEmpty, request.quality?.ids.isEmpty != false {
      let ids = request.filter?.ids ?? []
      let met = request.withOmissions ? try condition(scope.access) : admitted
      try await listing.add(meeting: scope.narrowed(met, to: ids), in: scope)
    } else {
      try await listing.add(subjects, at: site, in: scope)
    }
    try await listing.addQuality()
    if request.withStudies { try await listing.addStudies { try condition(own, of: $0) } }
    if request.withOmissions, listing.reply.nextCursor.isEmpty {
      try await listing.omitWithoutForm(
        ResearchGaps(for: own)?.filesOfAbsentSeries(request.listing) ?? 0)
    }
    listing.reply.listed = SubjectCounts(
      patients: UInt64(listing.patients.count), studies: UInt64(listing.studies.count),
      series: UInt64(listing.numbers.count), files: listing.files)
    listing.reply.asOfMilliseconds = own.asOf?.milliseconds ?? 0
    listing.reply.omittedFiles = listing.omittedFiles
    try await call.send(listing.reply)
  }

  private mutating func add(meeting condition: Condition, in scope: CatalogueView) async throws {
    var left = request.limit == 0 ? Int.max : Int(request.limit)
    var last = try ListKey(cursor: request.cursor)
    reply.coverage = try await index.coverage(of: request.filter, condition)
    repeat {
      let limit = min(left, CatalogueView.pageRows)
      let page = try await scope.page(meeting: condition, after: last, limit: limit)
      try await add(page.rows.map { ($0.entry, $0.number) })
      last = page.next
      left -= page.rows.count
    } while last != nil && left > 0
    if request.withApart, request.cursor.isEmpty, condition.hasWords, !isAboutFiles,
      view.access.purpose != .research, !request.withOmissions
    {
      // This may send a message, so it precedes what only the last one has.
      try await add(ApartSearch(besides: condition, in: view))
    }
    reply.nextCursor = last?.bytes ?? []
    if request.withCounts { reply.counts = try await index.counts(meeting: condition) }
  }

  /// Adds all series of the listed studies if they are few, which saves the caller a second call.
  private mutating func addStudies(_ condition: (SeriesFilter) throws -> Condition) async throws {
    let centrals = reply.items.compactMap {
      if case .series(let entry) = $0.item { entry.central } else { nil }
    }
    let uids = Set(centrals.compactMap(\.metadata?.dicom?.studyUid))
    guard reply.nextCursor.isEmpty, reply.items.count == numbers.count, !isAboutFiles,
      (1...Self.maximumStudies).contains(uids.count),
      let named = try? condition(SeriesFilter(names: uids.sorted()))
    else { return }
    let page = try await view.page(
      meeting: view.narrowed(named, to: []), after: nil, limit: CatalogueView.pageRows)
    let all = page.rows.map(\.entry).filter { view.access.admits($0.central ?? FileEntry()) }
    guard page.next == nil,
      all.reduce(0, { $0 + $1.encodedByteCount }) <= Self.maximumReplyBytes
    else { return }
    reply.studies = all
    let listed = Set(centrals.map(\.fileID))
    call.context.audit(files: all.compactMap(\.central?.fileID).filter { !listed.contains($0) })
  }

  private mutating func addQuality() async throws {
    guard let review = quality.take() else { return }
    let (rows, summary) = try await review.result()
    for row in rows {
      try await makeRoom(forBytes: row.encodedByteCount)
      reply.quality.append(row)
    }
    reply.qualitySummary = summary
  }

  private mutating func add(_ apart: ApartSearch) async throws {
    for (reason, row) in apart.rows {
      guard let central = row.entry.central, view.access.admits(central) else { continue }
      let series = ApartSeries(reason: reason.rawValue, series: row.entry)
      try await makeRoom(forBytes: series.encodedByteCount)
      reply.apart.append(series)
      call.context.audit(files: [central.fileID])
    }
    reply.apartCounts = apart.counts
  }

  /// Lists the series of these subjects.
  ///
  /// - Parameter site: admits only the series of this site.
  private mutating func add(_ subjects: [Subject], at site: String?, in scope: CatalogueView)
    async throws
  {
    var rows: [Row] = []
    var seen: Set<UInt32> = []
    let found = subjects.loading { subject in
      var own: [Row] = []
      try await scope.forEachSeries(of: subject) { own.append(($0, $1)) }
      return own
    }
    for try await (subject, own) in found {
      rows += own.filter { entry, number in
        guard site == nil || site == entry.central?.site else { return false }
        return seen.insert(number).inserted || subject.level == .file
      }
      if rows.count >= CatalogueView.pageRows { try await add(exchange(&rows, with: [])) }
    }
    try await add(rows)
  }

  private mutating func add(_ rows: [Row]) async throws {
    let reader = SeriesContents.Reader(request: request, view: view)
    let contents = rows.loading(atOnce: reader.atOnce) {
      try await reader.contents(of: $0.entry, number: $0.number)
    }
    for try await (row, contents) in contents {
      try await add(row.entry, number: row.number, contents)
    }
  }

  private mutating func add(_ entry: SeriesEntry, number: UInt32, _ contents: SeriesContents)
    async throws
  {
    let central = entry.central ?? FileEntry()
    let permit: Permit
    do { permit = try view.access.decide(central).get() } catch {
      omitted.insert(number)
      if central.isHeld, isAboutFiles {
        return try await add(pseudonymised: entry, number: number, contents.verdicts)
      }
      return try await omit(central, files: entry.files, because: error)
    }
    let isNew = numbers.insert(number).inserted
    if isNew { files += entry.files }
    if let patient = PatientID(central.patientID) { patients.insert(patient) }
    if let study = StudyID(central.studyID) { studies.insert(study) }
    if isAboutFiles {
      return try await add(pseudonymised: entry, number: number, contents.verdicts)
    }
    var entry = entry
    let leaving = contents.leaving
    if quality != nil {
      guard isNew else { return }
      let series = try await QualityReview.Series(entry, number: number, leaving, in: view)
      try quality?.add(series)
      return call.context.audit(files: [central.fileID])
    }
    if request.withFeatures { entry.features = try await features(ofSeries: number, leaving) }
    if request.withPriors { entry.priors = try await priors.choice(for: entry, number: number) }
    if let id = SeriesID(request.levelsAgainst) {
      entry.level = try await priors.level(of: entry, number: number, against: id)
    }
    try await add(.series(entry), naming: request.withFiles ? nil : entry.central, permit)
    guard request.withFiles else { return }
    let found = contents.files
    if view.access.isOffline { omittedFiles += entry.files - min(entry.files, UInt64(found.count)) }
    for var file in found {
      if let leaving {
        guard let own = leaving[file.fileID] else { continue }
        file.markPainted(by: own)
      }
      file.patient = nil
      try await add(.file(file), naming: file, permit)
    }
  }

  /// Lists a series with its pseudonymised files. Only ids come from the catalogue, which has
  /// names.
  private mutating func add(
    pseudonymised series: SeriesEntry, number: UInt32, _ all: [SeriesContents.Verdict]
  ) async throws {
    var found: [(file: FileEntry, permit: Permit)] = []
    for (entry, verdict) in all {
      guard case .success(let permit) = verdict, !entry.isHeld else { continue }
      var file = entry
      file.markPainted(by: permit)
      found.append((file, permit))
    }
    if let first = found.first(where: { $0.file.fileID == series.central?.fileID }) ?? found.first {
      let entry = SeriesEntry(central: first.file, files: UInt64(found.count))
      try await add(.series(entry), naming: nil, first.permit)
    }
    for (file, permit) in found { try await add(.file(file), naming: file, permit) }
    guard request.withOmissions else { return }
    for (entry, verdict) in all {
      switch verdict {
      case .failure(let refusal): try await omit(entry, files: 1, because: refusal)
      case .success where entry.isHeld: try await omit(entry, files: 1, because: .unchecked)
      case .success: break
      }
    }
    if let gaps = ResearchGaps(for: view.access) {
      let id = series.central?.seriesID ?? []
      let absent = try await gaps.files(ofSeries: id, besides: all.map(\.entry))
      try await omitWithoutForm(absent.pictures, of: id, cause: Omission.picturesWithoutForm)
      return try await omitWithoutForm(absent.others, of: id)
    }
    guard all.count < series.files else { return }
    let seen = Set(all.map(\.entry.fileID))
    for file in try await view.files(ofSeries: number) where !seen.contains(file.fileID) {
      // The original's entry does not say whether the file has a pseudonymised form.
      let known = Gate.Case(file.metadata, isWithheld: file.withheld, hasSharedForm: false)
      guard case .failure(let refusal) = Gate.decide(known, for: .research) else { continue }
      try await omit(file, files: 1, because: refusal)
    }
  }

  private mutating func omit(_ file: FileEntry, files: UInt64, because refusal: Gate.Refusal)
    async throws
  {
    guard request.withOmissions else { return }
    var omission = Omission(
      reason: refusal.reason, cause: refusal.description, patientID: file.patientID,
      studyID: file.studyID, seriesID: file.seriesID, fileID: file.fileID, files: files)
    if file.isHeld, !isAboutFiles {
      // The listing of its files has the true reason.
      omission.reason = .pixels
      omission.cause = Gate.Refusal.pixels([.text]).description
    } else if !file.problem.isEmpty {
      omission.reason = .unreadable
      omission.cause = file.problem
    }
    let isSecret = [.withheld, .unreadable].contains(omission.reason)
    guard !isSecret || view.access.purpose != .research else { return }
    try await add(omission)
  }

  private var isAboutFiles: Bool { request.isAboutFiles }

  /// Tells a researcher how many files have no pseudonymised form.
  private mutating func omitWithoutForm(
    _ files: UInt64, of series: [UInt8] = [], cause: String = Omission.filesWithoutForm
  ) async throws {
    guard files > 0 else { return }
    try await add(Omission(reason: .notPseudonymised, cause: cause, seriesID: series, files: files))
  }

  private mutating func add(_ omission: Omission) async throws {
    try await makeRoom(forBytes: omission.encodedByteCount)
    reply.omissions.append(omission)
  }

  private func features(ofSeries number: UInt32, _ leaving: [[UInt8]: Permit]?) async throws
    -> [SliceFeatures]
  {
    var all: [SliceFeatures] = []
    let encoders = view.access.user.models.encoders.all
    try await view.forEachObject(ofSeries: [number]) { [index] in
      try await index.pictures(of: $0.id)
    } _: { object, pictures in
      for picture in pictures where all.count < Self.maximumFeatures {
        guard let file = object.namedFile(UInt32(picture.file)),
          leaving == nil || leaving?[file.entry.fileID] != nil
        else { continue }
        let encoder = picture.embedding.map { _ in encoders[Int(picture.place.encoder)].version }
        all.append(
          SliceFeatures(
            fileID: file.entry.fileID, frameNumber: picture.frame &+ 1,
            descriptorValues: picture.descriptor.bytes, embedding: picture.embedding?.bytes ?? [],
            encoder: String(encoder?.prefix(16) ?? "")))
      }
      return object.visibleFiles
    }
    return all
  }

  private mutating func add(_ item: ListedItem.Item, naming file: FileEntry?, _: Permit)
    async throws
  {
    let listed = ListedItem(item: item)
    try await makeRoom(forBytes: listed.encodedByteCount)
    reply.items.append(listed)
    if let file { call.context.audit(files: [file.fileID]) }
  }

  /// Sends the reply if it is full, and counts the bytes of its next item.
  private mutating func makeRoom(forBytes count: Int) async throws {
    if replyBytes > 0, replyBytes + count > Self.maximumReplyBytes {
      try await call.send(reply)
      reply = ListSeriesReply(coverage: reply.coverage)
      replyBytes = 0
    }
    replyBytes += count
  }
}

extension CatalogueView {
  /// Returns a page of a list, in which each series has its true central file.
  fileprivate func page(meeting condition: Condition, after last: ListKey?, limit: Int) async throws
    -> SeriesPage
  {
    var page = try await index.page(meeting: condition, after: last, limit: limit)
    page.rows = await access.user.centralFiles.completed(page.rows, access)
    return page
  }
}

extension FileEntry {
  /// Says in the entry that the file comes as a painted copy, if it does.
  fileprivate mutating func markPainted(by permit: Permit) {
    isPainted = !permit.boxes.isEmpty
    if isPainted { metadata?.dicom?.transferSyntax = TransferSyntax.explicitLittleEndian }
  }
}

extension ImageUser {
  /// Returns the condition for a caller's filter. Throws if this view's index cannot answer it.
  func condition(_ filter: SeriesFilter) throws(RPCError) -> Condition {
    try Condition(filter, askedAt: site, isPseudonymised: mainIndex != nil)
  }
}
