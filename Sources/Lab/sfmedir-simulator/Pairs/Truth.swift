import Base
import Dicom

/// What the people of a hospital have done with its studies, and so what each way out may show.
struct Truth {
  /// The values of a study's one file that corrections change.
  struct Version: Equatable {
    /// The person whom the file names, and that person's Patient ID.
    var person: Int
    var patientID: String
    /// The last parts of the UIDs. The instance's number is also in the accession number.
    var study: Int
    var series: Int
    var instance: Int
    var description: Int

    var hasSecondID: Bool { patientID == "D\(person)" }
  }

  /// A report or a diagnosis.
  struct Statement {
    var text: String
    /// The number of a report's order; nil for a diagnosis.
    let order: Int?
    /// The people for whom it was made, or accepted by staff.
    var people: Set<Int>
    /// Whether its study has had another person since, so that it need not be shown.
    var mayWait = false
  }

  /// A study's place in a data set.
  struct Place {
    let set: String
    let wasBoxed: Bool
    let changesOfPerson: Int
  }

  /// A picture, with all that is attached to it.
  struct Study {
    let number: Int
    let pixels: [UInt8]
    var version: Version
    /// The version that the PACS may bring back.
    var former: Version?
    /// Whose picture it is. After a split that may be a namesake, or a person whom no file names.
    var person: Int
    /// A Patient ID of that person.
    var patientID: String
    /// All people whose it has been.
    var people: Set<Int>
    var changesOfPerson = 0
    /// Whether staff have given it to another person since its file got its present one.
    var isMoved = false
    var isFromPACS = true

    var isWithheld = false
    var isHeld = false
    var isBlocked = false
    var isBoxed = false
    var isInDoubt = false
    var statements: [Statement] = []
    /// The texts of the reports that were corrected under a hold.
    var heldTexts: [String] = []
    var isLabelled = false
    var isMarked = false
    var isListed = false
    var places: [Place] = []

    init(number: Int, version: Version, pixels: [UInt8]? = nil) {
      self.number = number
      self.pixels = pixels ?? (0..<256).flatMap { _ in [UInt8(Random.number(1...255)), 0] }
      self.version = version
      person = version.person
      patientID = version.patientID
      people = [version.person]
    }

    var uid: String { "1.8.\(Truth.salt).\(version.study)" }
    var seriesUID: String { "1.9.\(Truth.salt).\(version.series)" }
    var instanceUID: String { "1.10.\(Truth.salt).\(version.instance)" }
    var accession: String { "AN\(version.instance)" }
    var note: String { "Note\(number)n" }
    /// The first row of pixels, which a box covers, and the last one, which none does.
    var corner: [UInt8] { Array(pixels.prefix(32)) }
    var body: [UInt8] { Array(pixels.suffix(32)) }
  }

  static let names = ["Albers^Anna", "Brandt^Bernd", "Conrad^Clara"]
  static let box = "0,0,16,4"
  /// A part of all UIDs and birth dates. All seeds begin with the same keys, so without it their
  /// ids would have the same order.
  static let salt = Random.number(1...9999)

  /// The first study of each person never leaves that person.
  var studies: [Study] = []
  var objectors: Set<Int> = []
  /// The people who may have got an objection with a study that was split off. Such a study has the
  /// Patient ID of an objector, so its own person may be the one who has objected under that ID.
  var possibleObjectors: Set<Int> = []
  /// The people who have got a study under a second Patient ID.
  var duplicates: Set<Int> = []
  /// The people of whom staff have said that their second Patient ID is that of a namesake.
  var haveNamesakes: Set<Int> = []
  var sets: [String] = []

  /// Returns the other person who has the same name and birth date, and the second Patient ID.
  static func namesake(of person: Int) -> Int { names.count + person }

  /// Returns the index of a person's name, or nil for a person whom no file names.
  static func name(of person: Int) -> Int? {
    person < 2 * names.count ? person % names.count : nil
  }

  static func birthDate(of person: Int) -> String { "19\(50 + 10 * person)07\(10 + salt % 19)" }
  static func sex(of person: Int) -> String { person == 1 ? "M" : "F" }
  /// The age, which tells the people apart in the pseudonymised form too.
  static func age(of person: Int) -> String { "0\(70 - 10 * person)Y" }

  /// Whether an objection may withhold the study. It keeps those of all its former people.
  func mayWithhold(_ study: Study) -> Bool {
    !objectors.union(possibleObjectors).isDisjoint(with: study.people.compactMap(Self.name(of:)))
  }

  /// Gives a study to a person.
  mutating func give(_ number: Int, to person: Int, under patientID: String) {
    var study = studies[number]
    study.patientID = patientID
    if study.person != person {
      study.isInDoubt = study.statements.contains { $0.order != nil && !$0.mayWait }
      for at in study.statements.indices { study.statements[at].mayWait = true }
      study.person = person
      study.people.insert(person)
      study.changesOfPerson += 1
    }
    if objectors.contains(person) { study.isWithheld = true }
    studies[number] = study
  }

  /// Makes a person's namesake that person again, as a merge does.
  mutating func joinNamesake(of person: Int) {
    guard haveNamesakes.remove(person) != nil else { return }
    let namesake = Self.namesake(of: person)
    for study in studies {
      for (at, statement) in study.statements.enumerated() where statement.people.contains(namesake)
      {
        studies[study.number].statements[at].people.insert(person)
      }
      if study.person == namesake { give(study.number, to: person, under: study.patientID) }
    }
  }

  /// Returns the state after `restore --before`, in which the stricter protections hold.
  func restored(to earlier: Truth) -> Truth {
    var result = earlier
    result.objectors = objectors
    result.possibleObjectors = possibleObjectors
    for (number, later) in studies.enumerated().prefix(earlier.studies.count) {
      var study = earlier.studies[number]
      study.isWithheld = later.isWithheld || objectors.contains(study.person)
      study.isHeld = later.isHeld
      study.isBlocked = later.isBlocked
      study.isBoxed = later.isBoxed
      study.people = later.people
      study.changesOfPerson = later.changesOfPerson
      result.studies[number] = study
    }
    return result
  }
}

extension Truth.Study {
  var object: DataSet {
    let person = version.person
    var set = DataSet([
      .classUID: "1.2.840.10008.5.1.4.1.1.2", .modality: "CT", .bodyPart: "ABDOMEN",
      DicomTag(0x0008, 0x0008, .cs): "ORIGINAL\\PRIMARY\\AXIAL",
      DicomTag(0x0028, 0x0301, .cs): "NO", .patientID: version.patientID,
      .patientName: Truth.names[person], .birthDate: Truth.birthDate(of: person),
      .sex: Truth.sex(of: person), .age: Truth.age(of: person), .accession: accession,
      .studyDate: "202101\(10 + number)", DicomTag(0x0008, 0x0030, .tm): "120000", .studyUID: uid,
      .seriesUID: seriesUID, .instanceUID: instanceUID,
      .seriesDescription: "V\(version.description)", .instanceNumber: "1",
      DicomTag(0x0020, 0x0032, .ds): "0\\0\\0", DicomTag(0x0020, 0x0037, .ds): "1\\0\\0\\0\\1\\0",
      DicomTag(0x0028, 0x0030, .ds): "1\\1",
    ])
    set.setPicture(side: 16, bytes: pixels)
    return set
  }
}
