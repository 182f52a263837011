import Base
import Cases
import Dicom
import Messages

/// The scenario `pairs`: events and attachments meet in any order, on machines without faults.
/// After each step, the ways out are compared with the ``Truth``.
final class Hospital: @unchecked Sendable {
  /// What happens besides the attaching.
  enum Event: CaseIterable {
    case correction, newUIDs, otherPerson, takeBack, refile, move, split, merge, removal
    case decision, share, link, restore, transfer
  }

  /// A study link, and the person for whom it was made.
  struct Link {
    let path: String
    let code: String
    var person: Int
  }

  private(set) var archive: Archive
  private(set) var doors: Doors
  private(set) var researcher: Shell
  var truth = Truth()
  private(set) var links: [Link] = []
  /// The lines of the latest listing, by the UIDs of their studies.
  var listed: [String: [JSONObject]] = [:]

  private let pacs: PACS
  private var count = 0
  /// The state to which a restore will return, while the steps that it takes back are drawn.
  private var earlier: Truth?
  /// The events that a seed has at most once, because they cost as much as many others.
  private var spent: Set<Event> = []

  private static let steps = 24
  nonisolated(unsafe) private static var prepared: Hospital?

  var sfmedir: Shell { archive.cluster.sfmedir }

  /// Installs the first cluster, which costs about as much as all steps of a seed.
  static func prepare() async { prepared = await Hospital() }

  static func play() async {
    let hospital = prepared!
    for person in [0, 1, 2, 0, Random.number(0...2)] { hospital.add(of: person, as: "P\(person)") }
    await hospital.sync()
    await hospital.shareAll()
    // Each seed leaves some kinds out, so that the others meet more often (swarm testing).
    let events = Event.allCases.filter { _ in Random.chance(0.7) }
    let attachments = StudyAttachment.allCases.filter { _ in Random.chance(0.8) }
    await hospital.work(steps: steps, events, attachments)
    for exit in Exit.allCases { await hospital.check(exit) }
  }

  private init() async {
    let pacs = PACS()
    let (archive, researcher) = await Self.install(for: pacs)
    self.pacs = pacs
    self.archive = archive
    self.researcher = researcher
    doors = Doors(archive.cluster)
  }

  private static func install(for pacs: PACS) async -> (Archive, Shell) {
    var layout = Cluster.Layout(slaves: 3, hasThreeVoters: false, hasDoors: true)
    layout.checksPixels = true
    layout.settings[.gateway] = PACS.gatewaySettings
    let archive = await Archive(layout)
    pacs.gateway = archive.cluster[.gateway][0].host.name
    await archive.setGranted(true)
    return (archive, await archive.cluster.makeDesk(for: "rita", as: [.researcher]))
  }

  /// Returns a number that the run has not used.
  func fresh() -> Int {
    count += 1
    return count
  }

  /// Returns a value of a study's series or file in the latest listing.
  func value(_ key: String, of study: Truth.Study) -> String {
    listed[study.uid]?.first?.string(key) ?? ""
  }

  private func work(steps: Int, _ events: [Event], _ attachments: [StudyAttachment]) async {
    for _ in 0..<steps {
      // Most steps concern the two studies that can go to another person.
      let last = truth.studies.count - 1
      let number = Random.number(Random.chance(0.85) ? Truth.names.count...last : 0...last)
      if Random.chance(0.5), let kind = Random.element(attachments) {
        await attach(kind, to: number)
      } else if let event = Random.element(events), isPossible(event, number) {
        trace("pairs", "\(event) of \(truth.studies[number].uid)")
        trace.count("events: \(event)")
        if event == .restore {
          await restore { await work(steps: 5, events, attachments) }
        } else {
          await perform(event, number)
        }
      } else {
        continue
      }
      await check(.listing)
      if Random.chance(0.5) { await check(Random.element(Exit.allCases)!) }
    }
  }

  // MARK: Events

  private func isPossible(_ event: Event, _ number: Int) -> Bool {
    let study = truth.studies[number]
    let canLeave = number >= Truth.names.count
    // A restore keeps the later uploads that a hold covers, which the model does not follow.
    let takesFiles = earlier == nil || !study.isHeld
    return switch event {
    case .correction, .newUIDs: takesFiles
    case .otherPerson: takesFiles && canLeave
    // A PACS takes back only its own corrections.
    case .takeBack: takesFiles && study.former != nil && study.isFromPACS && !study.isMoved
    case .refile: earlier == nil && canLeave && study.isFromPACS && !study.isMoved
    case .move: canLeave
    case .split: canLeave && study.person < Truth.names.count
    case .merge: study.person < Truth.names.count
    case .removal, .decision, .share, .link: true
    case .restore, .transfer: earlier == nil && spent.insert(event).inserted
    }
  }

  /// Whether a hold may be placed, which it may not on uploads that a restore will take back.
  func mayHold(_ study: Truth.Study) -> Bool {
    earlier.map { $0.studies[study.number].version == study.version && study.former == nil } ?? true
  }

  private func perform(_ event: Event, _ number: Int) async {
    let study = truth.studies[number]
    let id = value("study_id", of: study)
    switch event {
    case .correction, .newUIDs, .otherPerson: await correct(study, by: event)
    case .takeBack:
      if let former = study.former { await replace(study, by: former, throughPACS: true) }
    case .refile: await refile(study)
    case .move:
      let person = Random.element(Truth.names.indices.filter { $0 != study.person })!
      guard await sfmedir("patient move \(id) --to P\(person) --yes").isSuccess else { return }
      truth.give(number, to: person, under: "P\(person)")
      truth.studies[number].isMoved = true
    case .split: await split(study)
    case .merge: await merge(study.person)
    case .removal:
      guard await sfmedir("rm \(id)").isSuccess else { return }
      trace.expect(!study.isHeld, .protection, "the held study \(study.uid) can be removed")
      await sfmedir.expect("rm --undo \(id)")
    case .decision: await decide(study)
    case .share: await sfmedir("admin collection move research \(id)")
    case .link: await link(study)
    case .transfer: await transfer()
    case .restore: break
    }
  }

  private func add(of person: Int, as patientID: String) {
    let uid = fresh()
    let version = Truth.Version(
      person: person, patientID: patientID, study: uid, series: uid, instance: uid, description: 0)
    let number = truth.studies.count
    truth.studies.append(Truth.Study(number: number, version: version))
    truth.give(number, to: person, under: patientID)
  }

  /// Lets the mirror compare the archive with the PACS, and waits until it has stored the objects.
  private func sync() async {
    pacs.objects = truth.studies.map(\.object)
    await sfmedir("admin pacs sync")
    await sfmedir.insist("admin pacs status") { $0["gateway"].first?.integer("waiting") == 0 }
  }

  private func shareAll() async {
    await check(.listing)
    let ids = truth.studies.map { value("study_id", of: $0) }
    await sfmedir("admin collection move research \(ids.joined(separator: " "))")
  }

  private func correct(_ study: Truth.Study, by event: Event) async {
    var version = study.version
    version.description = fresh()
    if event == .otherPerson {
      version.person = Random.element(Truth.names.indices.filter { $0 != version.person })!
      version.patientID = "P\(version.person)"
    }
    if event == .newUIDs || event == .otherPerson && Random.chance(0.5) {
      version.series = fresh()
      if Random.chance(0.7) { version.study = fresh() }
    }
    await replace(study, by: version, throughPACS: Random.chance(0.75))
  }

  private func replace(_ study: Truth.Study, by version: Truth.Version, throughPACS: Bool) async {
    let number = study.number
    truth.studies[number].former = study.isMoved ? nil : study.version
    truth.studies[number].version = version
    truth.studies[number].isFromPACS = throughPACS
    // A study that staff have moved stays, unless the correction names yet another person.
    if version.person != study.version.person {
      if Truth.name(of: study.person) == nil, truth.mayWithhold(study) {
        truth.possibleObjectors.insert(version.person)
      }
      truth.give(number, to: version.person, under: version.patientID)
      truth.studies[number].isMoved = false
    }
    if throughPACS { return await sync() }
    let door = Random.element([Doors.Door.commandLine, .page, .stow])!
    await doors.send(truth.studies[number].object.file(), through: door)
  }

  /// Gives the pixels to another person under all new UIDs. The misfiled study leaves the PACS, and
  /// stays in the archive with what is attached to it. Blocks and boxes follow at once, and the
  /// rest only with a removal of the misfiled study, which is not drawn.
  private func refile(_ study: Truth.Study) async {
    let person = Random.element(Truth.names.indices.filter { $0 != study.person })!
    let uid = fresh()
    let version = Truth.Version(
      person: person, patientID: "P\(person)", study: uid, series: uid, instance: uid,
      description: 0)
    var new = Truth.Study(number: study.number, version: version, pixels: study.pixels)
    new.isBlocked = study.isBlocked
    new.isBoxed = study.isBoxed
    new.isWithheld = truth.objectors.contains(person)
    truth.studies[study.number] = new
    await sync()
  }

  /// Says whose a study is not. If its file names somebody else, that stands.
  private func split(_ study: Truth.Study) async {
    let id = value("study_id", of: study)
    guard await sfmedir("patient split \(id) --yes").isSuccess else { return }
    let stated = study.version
    let isOfNamesake = stated.hasSecondID && truth.haveNamesakes.contains(stated.person)
    if stated.person != study.person, !isOfNamesake {
      truth.give(study.number, to: stated.person, under: stated.patientID)
    } else if stated.hasSecondID, await hasAlias(id) {
      // A second Patient ID goes along, unless a replaced study keeps it for the former patient.
      truth.haveNamesakes.insert(stated.person)
      truth.give(study.number, to: Truth.namesake(of: stated.person), under: stated.patientID)
    } else {
      truth.give(study.number, to: 100 + fresh(), under: "")
    }
    truth.studies[study.number].isMoved = true
  }

  private func hasAlias(_ id: String) async -> Bool {
    let shown = await sfmedir.expect("patient show \(id)")
    return shown["patient"].first?.objects("aliases")?.isEmpty == false
  }

  /// Gives a person a study under a second Patient ID, or else merges the two patients.
  private func merge(_ person: Int) async {
    if earlier == nil, truth.duplicates.insert(person).inserted {
      add(of: person, as: "D\(person)")
      await sync()
      if Random.chance(0.5) { return }
    }
    let ids = ["P\(person)", "D\(person)"].shuffled(using: &scheduler.random)
    guard await sfmedir("patient merge \(ids[0]) \(ids[1]) --yes").isSuccess else { return }
    truth.joinNamesake(of: person)
    for at in links.indices where links[at].person == Truth.namesake(of: person) {
      links[at].person = person
    }
  }

  private func decide(_ study: Truth.Study) async {
    let answer = Random.element(["accept", "reject"])!
    let id = value("study_id", of: study)
    guard await sfmedir("patient decide \(id) \(answer) --yes").isSuccess else { return }
    truth.studies[study.number].isInDoubt = false
    for at in study.statements.indices where answer == "accept" {
      truth.studies[study.number].statements[at].people.insert(study.person)
    }
  }

  private func link(_ study: Truth.Study) async {
    await sfmedir.insist("admin web admit --links")
    let request: JSONObject = ["id": .string(value("study_id", of: study)), "recipient": "them"]
    let answer = await doors.insist("POST", "/api/links", body: Array(request.line.utf8)) {
      $0.status < 500
    }
    guard let made = JSONObject(parsing: answer.body), let url = made.string("url"),
      let code = made.string("code")
    else { return }
    links.append(Link(path: "/study/\(url.lastPathPart)", code: code, person: study.person))
  }

  /// Does some work, and takes it back with `restore --before`.
  private func restore(takingBack work: () async -> Void) async {
    await scheduler.sleep(for: .seconds(3))
    let time = SimulatedProcess.startMilliseconds + Int64(scheduler.now / 1_000_000)
    await scheduler.sleep(for: .seconds(3))
    let state = truth
    earlier = state
    await work()
    earlier = nil
    trace("pairs", "the restore begins")
    await Administrator(archive: archive).restore(keyStore: false, masters: true, before: time)
    truth = truth.restored(to: state)
    await sfmedir.insist("ls") { $0.isSuccess && !$0.isStale }
  }

  /// Moves to a new cluster by `export --all` and `import`.
  private func transfer() async {
    let files = await exportAll()
    for daemon in archive.cluster.daemons { archive.cluster.scrap(daemon) }
    let installed = await Self.install(for: pacs)
    archive = installed.0
    researcher = installed.1
    doors = Doors(archive.cluster)
    links = []
    for (path, bytes) in files { sfmedir.host.put(bytes, at: "/moved\(path)") }
    let outcome = await sfmedir("import /moved")
    trace.expect(outcome.isSuccess, .durability, "the import fails: \(outcome)")
    for number in truth.studies.indices { truth.studies[number].isFromPACS = false }
    await shareAll()
  }
}
