import Base
import Catalogue
import Messages
import RPC
import Similarity

/// Answers `ListSeries` from the catalogue.
struct SeriesListing {
  private let call: ServerCall<ListSeriesRequest, ListSeriesReply>
  private let request: ListSeriesRequest
  private let view: CatalogueView
  private var index: CatalogueIndex { view.index }
  private var reply = ListSeriesReply()
  private var replyBytes = 0
  /// The listed series by their numbers, and their patients and studies.
  private var numbers: Set<UInt32> = []
  private var patients: Set<PatientID> = []
  private var studies: Set<StudyID> = []
  private var files: UInt64 = 0
  private var omittedFiles: UInt64 = 0

  /// The size of a message with several items. A series with long reports gets one of its own.
  private static let maximumReplyBytes = 256 << 10
  private static let maximumFeatures = 256

  private init(
    call: ServerCall<ListSeriesRequest, ListSeriesReply>, request: ListSeriesRequest,
    view: CatalogueView
  ) {
    self.call = call
    self.request = request
    self.view = view
  }

  static func run(_ call: ServerCall<ListSeriesRequest, ListSeriesReply>, at user: ImageUser)
    async throws
  {
    let request = try await call.receiveMessage()
    let site = call.context.identity.opensFiles ? nil : user.site
    guard site == nil || !request.withFeatures else {
      throw RPCError(.permissionDenied, "embeddings need the role reader or researcher")
    }
    var condition = try user.condition(request.filter ?? SeriesFilter())
    if let site { condition = condition.narrowed(toSite: site) }
    let subjects = try CatalogueView.subjects(request.ids)
    let access = CaseAccess(
      user: user, context: call.context, showsWithheld: request.filter?.consented != true,
      maximumAgeMilliseconds: request.maximumAgeMilliseconds, use: request.recent ? .glance : .exact
    )
    let view = try await CatalogueView(current: access)
    var listing = SeriesListing(call: call, request: request, view: view)
    if request.ids.isEmpty {
      try await listing.add(meeting: view.narrowed(condition, to: request.filter?.ids ?? []))
    } else {
      try await listing.add(subjects, at: site)
    }
    listing.reply.listed = SubjectCounts(
      patients: UInt64(listing.patients.count), studies: UInt64(listing.studies.count),
      series: UInt64(listing.numbers.count), files: listing.files)
    listing.reply.asOfMilliseconds = access.asOf?.milliseconds ?? 0
    listing.reply.omittedFiles = listing.omittedFiles
    try await call.send(listing.reply)
  }

  private mutating func add(meeting condition: Condition) async throws {
    var left = request.limit == 0 ? Int.max - 1 : Int(request.limit)
    var position = Int64(min(request.after, 1 << 62))
    if call.context.identity.isResearcher { try request.filter?.requireSharedAttributes() }
    reply.coverage = try await index.coverage(of: request.filter, condition)
    while true {
      // One more row shows whether the limit cuts the list.
      let wanted = min(left + 1, CatalogueView.pageRows)
      let rows = try await view.series(meeting: condition, after: position, limit: wanted)
      for row in rows.prefix(left) {
        try await add(row.entry, number: row.number)
        position = row.position
      }
      if rows.count > left { reply.next = UInt64(position) }
      guard rows.count <= left, rows.count == wanted else { break }
      left -= rows.count
    }
    if request.withCounts { reply.counts = try await index.counts(meeting: condition) }
  }

  /// Lists the series of these subjects.
  ///
  /// - Parameter site: admits only the series of this site.
  private mutating func add(_ subjects: [Subject], at site: String?) async throws {
    let view = view
    for subject in subjects {
      try await view.forEachSeries(of: subject) { entry, number in
        guard site == nil || site == entry.central?.site,
          subject.level == .file || !numbers.contains(number)
        else { return }
        try await add(entry, number: number)
      }
    }
  }

  private mutating func add(_ entry: SeriesEntry, number: UInt32) async throws {
    if numbers.insert(number).inserted { files += entry.files }
    if let patient = PatientID(entry.central?.patientID ?? []) { patients.insert(patient) }
    if let study = StudyID(entry.central?.studyID ?? []) { studies.insert(study) }
    if request.pseudonymised {
      return try await add(pseudonymised: number, central: entry.central?.fileID)
    }
    var entry = entry
    if request.withFeatures { entry.features = try await features(ofSeries: number) }
    try await add(.series(entry), naming: request.withFiles ? nil : entry.central)
    guard request.withFiles else { return }
    let isNamed = !request.ids.isEmpty || request.filter?.names.isEmpty == false
    let found = try await view.files(ofSeries: number, isBrief: !isNamed)
    if view.access.isOffline { omittedFiles += entry.files - min(entry.files, UInt64(found.count)) }
    for file in found { try await add(.file(file), naming: file) }
  }

  /// Lists a series with its pseudonymised files. Only ids come from the catalogue, which has
  /// names.
  private mutating func add(pseudonymised number: UInt32, central: [UInt8]?) async throws {
    let access = CaseAccess(
      user: view.access.user.pseudonymised, context: call.context, showsWithheld: false)
    var found: [FileEntry] = []
    var seen: Set<[UInt8]> = []
    try await view.forEachObject(ofSeries: number) { [index] object in
      let all = try await CatalogueView(index: index, access: access).descriptions(in: object.id)
      found += all.filter {
        !object.common.withheld && access.admits($0) && seen.insert($0.fileID).inserted
      }
      return all.count
    }
    guard let first = found.first(where: { $0.fileID == central }) ?? found.first else { return }
    try await add(.series(SeriesEntry(central: first, files: UInt64(found.count))), naming: nil)
    for file in found { try await add(.file(file), naming: file) }
  }

  private func features(ofSeries number: UInt32) async throws -> [SliceFeatures] {
    var all: [SliceFeatures] = []
    try await view.forEachObject(ofSeries: number) { object in
      for picture in try await index.pictures(of: object.id) where all.count < Self.maximumFeatures
      {
        guard let file = object.namedFile(UInt32(picture.file)) else { continue }
        all.append(
          SliceFeatures(
            fileID: file.entry.fileID, frameNumber: picture.frame &+ 1,
            descriptorValues: picture.descriptor.bytes, embedding: picture.embedding?.bytes ?? []))
      }
      return object.visibleFiles
    }
    return all
  }

  private mutating func add(_ item: ListedItem.Item, naming file: FileEntry?) async throws {
    let listed = ListedItem(item: item)
    if replyBytes > 0, replyBytes + listed.encodedByteCount > Self.maximumReplyBytes {
      try await call.send(reply)
      reply = ListSeriesReply(coverage: reply.coverage)
      replyBytes = 0
    }
    reply.items.append(listed)
    replyBytes += listed.encodedByteCount
    if let file { call.context.audit(files: [file.fileID]) }
  }
}

extension ImageUser {
  /// Returns the condition for a caller's filter. Throws if this view's index cannot answer it.
  func condition(_ filter: SeriesFilter) throws(RPCError) -> Condition {
    try Condition(filter, askedAt: site, isPseudonymised: mainIndex != nil)
  }
}
