import Base
import Cases
import DaemonSupport
import Dicom
import Enrollment
import Messages
import RPC
import Secrets
import Simulator
import SiteMessages
import TestScheduling
import TestSupport
import Testing

@testable import DicomNetwork
@testable import Gateway

/// A real gateway between a small PACS and a site in memory.
final class Hospital: Daemons, AuditTrail, ListenerOwner, @unchecked Sendable {
  struct State {
    var erased: Set<String> = []
    /// The Patient IDs for which the owner says that a spooled object is erased, or may be.
    var erasedPatients: Set<String> = []
    var doubtfulPatients: Set<String> = []
    /// The UIDs of removed instances, series and studies.
    var removed: Set<String> = []
    /// The instances of which the owner drops the next copies as replaced versions.
    var corrected: Set<String> = []
    /// The owner's answers for the studies of these Patient IDs.
    var barred: [String: StoreReply] = [:]
    var damaged: Set<String> = []
    var siteError: RPCError?
    var stored: [String: [UInt8]] = [:]
    /// The owner answers for these instances, or control IDs of messages, with a failure.
    var failures: [String: RPCError] = [:]
    /// A stream with this instance breaks before any answer.
    var poison: String?
    /// The number of objects in each stream that was answered.
    var streams: [Int] = []
    /// The sender and the control ID of each applied HL7 message.
    var messages: [String] = []
    var queries: [String] = []
    var audit: [String] = []
    var archived: [String: DataSet] = [:]
    var reports: [DataSet] = []
    var eventTypes: [Int] = []
    /// The PACS rejects so many associations.
    var rejections = 0
    var habits = PACSHabits()
    /// The levels of the C-FIND requests that the PACS has got, and the number of its matches.
    var finds: [String] = []
    var matches = 0
    /// The instances that it has sent.
    var moved: [String] = []
    /// The stored instances whose bytes the owner cannot read.
    var rotten: Set<String> = []
    /// The SHA-256 of each stored file.
    var digests: [String: [UInt8]] = [:]
    /// The owner fails when it has read contents so many times.
    var readsLeft = Int.max
    /// The keys of the instances that the gateway has stored as fetched ones.
    var fetched: Set<String> = []
    /// The UIDs of the studies that share pictures with a study, by its UID.
    var twins: [String: [String]] = [:]
    /// What the gateway has last said of each suspected study: the instances that the PACS has.
    var remains: [String: [String]] = [:]
    /// The identifiers of the C-FIND requests.
    var questions: [DataSet] = []
  }

  let log = CapturedLog()
  let loop = EventLoop(name: "test")
  private(set) var gateway: GatewayService!
  private let shared = Locked(State())
  private let listener: Listener
  private(set) var disk = SimulatedDisk()
  private let spoolKey = SealingKey()
  private let signingKey = SigningKey()

  var state: State { shared.withLock { $0 } }
  var address: Address { Address(host: "127.0.0.1", port: gateway.reception.portNumbers[0]) }

  func change(_ body: (inout State) -> Void) { shared.withLock(body) }

  private init() throws {
    listener = try Listener(address: Address(host: "127.0.0.1", port: 0), loop: loop)
    loop.execute { self.listener.start(owner: self) }
  }

  static func run(
    _ settings: String = "", quietTime: Duration = .zero, _ body: (Hospital) async throws -> Void
  ) async throws {
    let hospital = try Hospital()
    defer { hospital.loop.stop() }
    try await hospital.restart(settings, quietTime: quietTime)
    try await body(hospital)
    await hospital.gateway.stop()
  }

  /// Starts a gateway with what a power failure would leave.
  func restart(
    _ settings: String = "", quietTime: Duration = .zero, pacsHost: String = "127.0.0.1",
    pacs: String = "mirror = 'always'"
  ) async throws {
    var random = SplitMix64(seed: 1)
    disk = disk.afterCrash(.dropAll, &random)
    await gateway?.stop()
    let text = """
      \(settings)
      dicom_listen = "127.0.0.1:0"
      reserve_free_mib = 0
      senders = [{title = "CT", from = ["127.0.0.0/8"]}, {title = "FAR", from = ["10.0.0.0/8"]}]
      [[pacs]]
      title = "PACS"
      from = ["127.0.0.1"]
      address = "\(pacsHost):\(listener.port)"
      storage_commitment = true
      \(pacs)
      """
    var settings = try GatewaySettings(ConfigurationFile(path: "pacs.toml", text: text))
    settings.quietTime = quietTime
    let context = try GatewayContext(
      settings, folder: "/spool",
      disk: disk, site: self, audit: self, loop: loop, logger: log.logger,
      backoff: Backoff(first: .milliseconds(1), longest: .milliseconds(32)),
      seriesPause: .milliseconds(20))
    let identity = Identity(cluster: "test", role: .gateway, node: "g")!
    let times = (Timestamp.earliest, Runtime.clock.wallTime() + .days(1))
    let authority = try Certificate.authority(
      signingKey, organization: "test", name: "test", from: times.0, to: times.1)
    let own = try authority.issue(
      to: signingKey.publicKey, name: "g", uri: identity.uri, signedWith: signingKey, from: times.0,
      to: times.1)
    let credentials = Credentials(
      certificatePEM: own.pem, privateKeyPEM: signingKey.pem, authorityPEM: authority.pem)
    gateway = try GatewayService(context, identity: identity) { credentials }
    await gateway.start()
    guard state.siteError?.code != .unavailable else { return }
    await eventually {
      self.gateway.recovery.lockedEntries.isEmpty && !context.spool.keys.hasBareKey
    }
  }

  /// Lets a new gateway find these objects in its spool, and waits until it has forwarded them.
  func forwardAtOnce(_ objects: [DataSet]) async throws {
    change { $0.siteError = RPCError(.unavailable, "no master") }
    try await send(objects)
    try await restart()
    change { $0.siteError = nil }
    await eventually { self.gateway.status.waitingObjects == 0 }
  }

  func call(
    from title: String = "PACS", to called: String = "SFMEDIR", _ classUID: String = privateClass,
    _ body: (Association) async throws -> Void = { _ in }
  ) async throws {
    try await Association.with(
      Negotiation(from: title, to: called, proposing: [Syntax(classUID)]), at: address, loop: loop,
      timeout: .seconds(100), body)
  }

  func send(_ objects: [DataSet], to called: String = "SFMEDIR") async throws {
    try await call(to: called) {
      for object in objects {
        let uid = object.string(.instanceUID)!
        try await $0.call(Command(.store, Syntax(privateClass), [.affectedInstance: uid]), object)
      }
    }
  }

  /// The reasons why these instances get no commitment.
  func commitment(
    of numbers: [Int], class classUID: String = privateClass, as title: String = "PACS"
  )
    async throws -> [Int]
  {
    var request = DataSet([.transactionUID: "7"])
    let items = numbers.map {
      DataSet([.referencedClassUID: classUID, .referencedInstanceUID: "3.\($0)"])
    }
    request.set(.referencedInstances, items: items)
    change {
      $0.reports = []
      $0.rejections = 1
    }
    try await call(from: title, SOPClass.commitment) {
      try await $0.call(Command(.action, Syntax(SOPClass.commitment)), request)
    }
    await eventually { !self.state.reports.isEmpty }
    return state.reports[0].items(.failedInstances).map { $0.integer(.failureReason)! }
  }

  /// Runs a comparison as a person asks for it, and returns all replies.
  func replies(to request: ComparePacsRequest) async throws -> [ComparePacsReply] {
    let replies = Locked<[ComparePacsReply]>([])
    try await gateway.mirrors.comparison(request, gateway.mirrors.all[0].remote, for: "ada")
      .run { reply in replies.withLock { $0.append(reply) } }
    return replies.withLock { $0 }
  }

  func sync(_ kind: ComparisonKind = .fetch) async throws -> [ComparedStudy] {
    try await replies(to: ComparePacsRequest(kind: kind)).flatMap(\.studies)
      .sorted { $0.studyUid < $1.studyUid }
  }

  // MARK: the site

  func record(_ event: AuditEvent) { change { $0.audit.append("\(event.action) \(event.detail)") } }

  func store(
    _ entries: [SpoolEntry], of spool: Spool, answered: (SpoolEntry, StoreReply) -> Void
  ) throws {
    if let error = state.siteError, error.code == .unavailable { throw error }
    if entries.contains(where: { $0.instance == state.poison.map(SpoolEntry.key) }) {
      throw RPCError(.internalError, "poisoned")
    }
    change { $0.streams.append(entries.count) }
    change { $0.fetched.formUnion(entries.filter(\.isFetched).map(\.instance)) }
    for entry in entries.reversed() { answered(entry, try store(spool.open(entry))) }
  }

  private func store(_ file: SpoolFile) throws -> StoreReply {
    let header = try file.header()
    if let error = state.siteError ?? state.failures[header.dataSet.string(.instanceUID)!] {
      return StoreReply(failure: ItemFailure(error))
    }
    if state.erased.contains(header.dataSet.string(.instanceUID)!) {
      return StoreReply(dropped: "erased", droppedReason: "InstanceErased")
    }
    if state.corrected.contains(header.dataSet.string(.instanceUID)!) {
      return StoreReply(dropped: "replaced", droppedReason: "InstanceReplaced")
    }
    let bytes = try file.read(at: UInt64(header.dataSetOffset), count: Int(file.sizeBytes))
    change { $0.stored[header.dataSet.string(.instanceUID)!] = bytes }
    let digest = try file.digest()
    change { $0.digests[header.dataSet.string(.instanceUID)!] = digest }
    let isDamaged = state.damaged.contains(header.dataSet.string(.instanceUID)!)
    return StoreReply(
      fileID: [1], metadata: FileMetadata(damage: isDamaged ? "pixels are missing" : ""))
  }

  func states(of instanceUIDs: [String]) throws -> [String: InstanceState] {
    if let error = state.siteError, !error.refusesObject { throw error }
    let states = instanceUIDs.map { [state] uid in
      let isStored = state.stored[uid] != nil
      return InstanceState(
        stored: isStored, intact: isStored && !state.damaged.contains(uid), classUid: privateClass,
        erased: state.erased.contains(uid), removed: state.removed.contains(uid))
    }
    return Dictionary(zip(instanceUIDs, states)) { $1 }
  }

  func ask(_ question: SpoolQuestion) throws -> SpoolAnswer {
    let state = state
    if let error = state.siteError, error.code == .unavailable { throw error }
    var answer = SpoolAnswer(
      publicKey: spoolKey.publicKey,
      keys: question.sealedKeys.map { spoolKey.open($0, info: SpoolQuestion.sealInfo) ?? [] })
    for (index, instance) in zip(UInt32(0)..., question.instances) {
      let patient = instance.study?.patient?.id ?? ""
      if state.erased.contains(instance.instanceUid) || state.erasedPatients.contains(patient) {
        answer.erased.append(index)
      }
      if state.doubtfulPatients.contains(patient) { answer.doubtful.append(index) }
    }
    return answer
  }

  func doubtRefiled(among studies: [ListedStudy]) -> [String] {
    change { for one in studies { $0.remains[one.studyUid] = one.series.flatMap(\.instanceUids) } }
    return studies.filter(\.series.isEmpty).map(\.studyUid)
  }

  func compare(_ request: CompareStudiesRequest) throws -> [StoredStudy] {
    let studies = request.studies
    let readsContent = request.readsContent
    if readsContent {
      let left = shared.withLock { state in
        state.readsLeft -= 1
        return state.readsLeft
      }
      if left < 0 { throw RPCError(.unavailable, "no master") }
    }
    let state = state
    let files = try state.stored.mapValues {
      let set = try DataSet($0[...], transferSyntax: TransferSyntax.implicitLittleEndian)
      return DicomAttributes(
        patientID: set.short(.patientID), patientName: set.short(.patientName),
        accession: set.short(.accession), studyUid: set.short(.studyUID),
        seriesUid: set.short(.seriesUID), modality: set.short(.modality),
        studyDate: set.short(.studyDate), seriesDescription: set.short(.seriesDescription),
        instanceNumber: UInt32(clamping: set.integer(.instanceNumber) ?? 0),
        studyTime: set.short(.studyTime), seriesNumber: set.short(.seriesNumber))
    }
    let known = try states(of: studies.flatMap(\.series).flatMap(\.instanceUids))
    return studies.map { study in
      func differences(_ file: DicomAttributes, _ series: ListedSeries, _ place: Int) -> UInt32 {
        let values = ListedValues(of: file, listed: study, series: series, at: place)
        return (values.contains(.patientID) ? values.union(.patient) : values).rawValue
      }
      let own = files.filter { $0.value.studyUid == study.studyUid }
      var answer = StoredStudy(
        files: UInt64(own.count), isIntact: state.damaged.isDisjoint(with: own.keys),
        differences: own.values.map { differences($0, ListedSeries(), 0) }.reduce(0, |),
        removed: state.removed.contains(study.studyUid))
      answer.twinUids = state.twins[study.studyUid] ?? []
      for series in study.series where series.isCounted {
        let some = own.values.filter { $0.seriesUid == series.seriesUid }
        answer.countedSeries.append(
          StoredSeries(
            seriesUid: series.seriesUid, files: UInt64(some.count), isIntact: true,
            differences: some.map { differences($0, series, 0) }.reduce(0, |)))
      }
      for (series, place) in study.series.flatMap({ one in
        one.instanceUids.indices.map { (one, $0) }
      }) {
        let uid = series.instanceUids[place]
        var one = known[uid]!
        one.removed = one.removed || answer.removed
        one.intact = one.intact && !(readsContent && state.rotten.contains(uid))
        one.differences = files[uid].map { differences($0, series, place) } ?? 0
        if request.withDigests { one.fileDigest = state.digests[uid] ?? [] }
        answer.instances.append(one)
      }
      return answer
    }
  }

  /// The next answers about the buckets. Afterwards they have everything.
  let bucketLags = Locked<[Duration]>([])

  func bucketLag() -> Duration { bucketLags.withLock { $0.popLast() } ?? .zero }

  func barred(among studies: [ListedStudy]) -> [StoreReply] {
    zip(UInt32(0)..., studies).compactMap { index, study in
      var answer = state.barred[study.patient?.id ?? ""]
      answer?.index = index
      return answer
    }
  }

  func similar(to file: SpoolFile, purpose: String) throws -> [UInt8] {
    let query = try file.header().dataSet
    change { $0.queries.append("\(query.string(.instanceUID)!) \(purpose)") }
    if state.damaged.contains(query.string(.instanceUID)!) {
      throw RPCError(.undecodablePicture, "")
    }
    return DataSet.answer(
      to: query, pixels: [0, 0], width: 2, height: 1, seriesUID: "9",
      instanceUID: DicomUID.random(),
      milliseconds: 0
    ).file()
  }

  // MARK: the PACS

  func acceptingPaused() {}

  func accepted(_ socket: AcceptedSocket) {
    let peer = Association(socket.plainTransport(on: loop), timeout: .seconds(100))
    Task {
      defer { peer.abort() }
      _ = try await peer.receiveRequest(within: .seconds(100))
      change { $0.rejections -= 1 }
      if state.rejections >= 0 { return await peer.reject(.tryLater) }
      try await peer.accept { $1.first }
      while true { try await serve(peer.receiveCommand(), peer) }
    }
  }

  private func serve(_ command: Command, _ peer: Association) async throws {
    let data = try await peer.receiveDataSet(of: command, maximumBytes: 1 << 20)
    let uid = data.string(.instanceUID) ?? ""
    var status = Status.success
    switch command.operation {
    // Like Orthanc, it keeps the first copy of an instance.
    case .store: change { $0.archived[uid] = $0.archived[uid] ?? data }
    case .move: status = try await move(data, peer)
    case .find: status = try await find(data, command, peer)
    default:
      change {
        $0.reports.append(data)
        $0.eventTypes.append(command.fields.integer(.eventType) ?? 0)
      }
    }
    try await peer.send(command.response(status))
  }
}

let privateClass = "1.3.12.2.1107.5.9.1"

func slice(_ number: Int, pixels: Int = 2) -> DataSet {
  var object = DataSet([
    .classUID: privateClass, .studyUID: "1", .seriesUID: "2", .instanceUID: "3.\(number)",
    .instanceNumber: "\(number)",
  ])
  object.set(.rows, 1)
  object.set(.pixelData, bytes: [UInt8](repeating: 0, count: pixels))
  return object
}

extension DataSet {
  var bytes: [UInt8] { encoded(transferSyntax: TransferSyntax.implicitLittleEndian) }
}
