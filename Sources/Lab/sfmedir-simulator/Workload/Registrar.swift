import Base

/// The work on ``People``: studies arrive through all doors, and staff correct, merge, withhold and
/// erase. After each step the archive must show exactly the model.
final class Registrar: @unchecked Sendable {
  private(set) var people = People()
  private let cluster: Cluster
  private let doors: Doors

  private var sfmedir: Shell { cluster.sfmedir }
  private var anyDoor: Doors.Door { Random.element(Doors.Door.allCases)! }

  init(_ cluster: Cluster) {
    self.cluster = cluster
    doors = Doors(cluster)
    cluster.alarms.expect(after: .newPatient)
  }

  func work(steps: Int) async {
    for _ in 0..<steps {
      await scheduler.sleep(for: Random.duration(upTo: .seconds(3)))
      guard people.studies.count > 2, let study = Random.element(people.studies) else {
        await arrive(of: Random.number(0...1), under: Random.number(0...1))
        continue
      }
      switch (Random.number(0...11), study.state) {
      case (0...2, _): await arrive(of: Random.number(0...3), under: Random.number(0...1))
      case (3...5, .stored): await correct(study.number)
      case (6, .stored): await remove(study.number)
      case (7, .stored): await merge(study.person)
      case (8, .stored): await withhold(study.person)
      case (9...10, .stored), (9, .removed): await erase(study.person)
      default: await sendAgain(study.number)
      }
    }
  }

  /// Sends a new study. That of an erased person is from after the erasure.
  ///
  /// - Parameter place: the place of the Patient ID among those of the person.
  func arrive(of person: Int, under place: Int, through door: Doors.Door? = nil) async {
    let one = people.persons[person]
    let study = People.Study(
      number: people.studies.count, person: person, patient: one.ids[place],
      date: one.isErased ? "20990101" : "20200101")
    if !people.studies(of: person).contains(where: { $0.patient == study.patient }) {
      people.persons[person].isMerged = false
    }
    people.studies.append(study)
    await doors.send(study.file(version: 0), through: door ?? anyDoor)
    await check()
  }

  func correct(_ number: Int, through door: Doors.Door? = nil) async {
    trace.count("people: correction")
    people.studies[number].version += 1
    let study = people.studies[number]
    await doors.send(study.file(version: study.version), through: door ?? anyDoor)
    await sendAgain(number, through: door)
  }

  /// Sends what must change nothing: a former version, a removed file without a person's decision,
  /// or anything of an erased study or from before the erasure.
  func sendAgain(_ number: Int, through door: Doors.Door? = nil) async {
    trace.count("people: repetition")
    let study = people.studies[number]
    let version = Random.number(0...max(0, study.version - 1))
    switch study.wasForgotten ? .removed : study.state {
    case .stored: await doors.send(study.file(version: version), through: door ?? anyDoor)
    case .removed: await doors.send(study.file(version: study.version), through: .gateway)
    case .erased:
      let unseen = People.Study(
        number: 1000 + number, person: study.person, patient: study.patient, date: "20190101")
      let files = [study.file(version: version), study.file(version: 0, instance: 2)]
      await doors.send(Random.element(files + [unseen.file(version: 0)])!, through: door ?? anyDoor)
    }
    await check()
  }

  func remove(_ number: Int) async {
    trace.count("people: removal")
    await sfmedir.insist("rm \(people.studies[number].uid)", until: \.isGone)
    people.studies[number].state = .removed
    await sendAgain(number)
  }

  func withhold(_ person: Int) async {
    trace.count("people: objection")
    await sfmedir.insist("admin study withhold \(Random.element(patients(of: person))!)")
    people.persons[person].hasObjected = true
    await check()
  }

  func merge(_ person: Int) async {
    guard let line = mergeLine(person) else { return }
    trace.count("people: merge")
    await sfmedir.insist(line)
    people.persons[person].isMerged = true
    await check()
  }

  /// Erases a person by one of the archive's ids, sometimes during a merge. A refusal is answered
  /// as an officer would: by deciding the doubts.
  func erase(_ person: Int) async {
    trace.count("people: erasure")
    cluster.alarms.expect(after: .erasure)
    let line = "rm --erase \(Random.element(patients(of: person))!)"
    let merge = mergeLine(person)
    async let racing: Void = mergeSoon(merge.flatMap { Random.chance(0.5) ? $0 : nil })
    await eventually("sfmedir \(line)") {
      let outcome = await sfmedir(line)
      if outcome.isGone { return }
      if let merge { await sfmedir(merge) }
      for own in patients(of: person) {
        for other in patients(of: people.persons[person].stranger) {
          await sfmedir("patient split \(own) \(other) --yes")
        }
      }
      throw NotYet("\(outcome)")
    }
    await racing
    // Without undo days, the archive forgets a Patient ID with its last study.
    let own = people.studies(of: person)
    let known = own.filter { $0.state == .stored || cluster.layout.undoDays > 0 }.map(\.patient)
    for study in own {
      people.studies[study.number].state = .erased
      people.studies[study.number].wasForgotten = !known.contains(study.patient)
    }
    people.persons[person] = People.Person(number: person, isErased: true)
    await sendAgain(Random.element(people.studies.filter { $0.person == person })!.number)
  }

  private func mergeSoon(_ line: String?) async {
    guard let line else { return }
    await scheduler.sleep(for: Random.duration(upTo: .milliseconds(30)))
    await sfmedir(line)
  }

  /// Returns the archive's ids under which the person's studies were last listed.
  private func patients(of person: Int) -> [String] {
    let known = people.studies(of: person).filter {
      $0.state == .stored || cluster.layout.undoDays > 0
    }
    return Set((known.isEmpty ? people.studies(of: person) : known).map(\.patientID)).sorted()
  }

  private func mergeLine(_ person: Int) -> String? {
    let ids = patients(of: person)
    guard ids.count > 1, !people.persons[person].isMerged else { return nil }
    return "patient merge \(ids.joined(separator: " ")) --yes"
  }

  // MARK: Checks

  /// Compares the listings of the command line and of the page with the model.
  func check() async {
    let listed = await sfmedir.insist("ls --files") { $0.isSuccess && !$0.isStale }
    trace.count("checks: people")
    let series = listed["series"].filter { $0.string("study_uid")?.hasPrefix("1.5.") == true }
    var persons: [String: Int] = [:]
    for line in series {
      let uid = line.string("study_uid")
      guard let study = people.studies.first(where: { $0.uid == uid && $0.state == .stored }) else {
        trace.fail(.access, "the study \(uid ?? "") is listed, but was removed or erased")
      }
      trace.expect(
        line.string("description") == study.description && line.integer("files") == 1, .durability,
        "\(study.uid) should be \(study.description): \(line.line)")
      let id = line.string("patient_id") ?? ""
      people.studies[study.number].patientID = id
      trace.expect(
        persons.updateValue(study.person, forKey: id) ?? study.person == study.person, .person,
        "two people are the patient \(id)")
      let file = listed["file"].first { $0["series_id"] == line["series_id"] }
      trace.expect(
        !people.persons[study.person].hasObjected || file?.bool("withheld") == true, .person,
        "the objection of its patient misses \(study.uid)")
    }
    trace.expect(
      series.count == people.storedFiles, .durability,
      "\(series.count) studies of people are listed, not \(people.storedFiles)")
    for person in people.persons where person.isMerged {
      trace.expect(
        persons.values.count { $0 == person.number } <= 1, .person,
        "the person \(person.number) was merged, but is several patients")
    }
    if Random.chance(0.4) { await checkPage() }
  }

  /// Checks that the page lists no study that is gone or withheld. It may lag by five seconds.
  private func checkPage() async {
    if await hiddenStudyOnPage() != nil {
      await scheduler.sleep(for: .seconds(5))
      if let uid = await hiddenStudyOnPage() {
        guard await sfmedir("status")["cluster"].first?.bool("works") == true else { return }
        trace.fail(.access, "the page lists \(uid)")
      }
    }
    trace.count("checks: page")
  }

  /// Returns the UID of a study that the page lists although it is gone or withheld.
  private func hiddenStudyOnPage() async -> String? {
    let page = await doors.insist("GET", "/api/cases", query: [("limit", "500")]).text
    let hidden = people.studies.filter {
      $0.state != .stored || people.persons[$0.person].hasObjected
    }
    return hidden.map(\.uid).first { page.contains("\"\($0)\"") }
  }
}
