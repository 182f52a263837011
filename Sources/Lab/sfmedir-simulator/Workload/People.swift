import Base
import Dicom

/// The expected state of people whose studies arrive under several Patient IDs, and are corrected,
/// removed and erased.
///
/// Each person has two Patient IDs, and shares the first one with a stranger.
struct People {
  struct Person {
    let number: Int
    /// Whether staff have said that both of the person's ids are one person.
    var isMerged = false
    var hasObjected = false
    var isErased = false

    var ids: [String] { ["S\(number / 2)", "N\(number)"] }
    var stranger: Int { number ^ 1 }
  }

  /// A study with one instance.
  struct Study {
    enum State { case stored, removed, erased }

    let number: Int
    let person: Int
    let patient: String
    let date: String
    let pixels = (0..<512).map { UInt8($0.isMultiple(of: 2) ? Random.number(0...255) : 0) }
    /// The number of corrections so far.
    var version = 0
    var state = State.stored
    /// Whether the archive no longer had the study's Patient ID when its person was erased.
    var wasForgotten = false
    /// The archive's id of the patient, as last listed. It is empty until then.
    var patientID = ""

    var uid: String { "1.5.\(number)" }
    var description: String { "V\(version)" }
  }

  var persons = (0..<4).map { Person(number: $0) }
  var studies: [Study] = []

  var storedFiles: Int { studies.count { $0.state == .stored } }

  /// Returns the studies of a person that are not erased.
  func studies(of person: Int) -> [Study] {
    studies.filter { $0.person == person && $0.state != .erased }
  }
}

extension People.Study {
  /// Returns a version of the study's instance, or a second instance that the archive has not seen.
  func file(version: Int, instance: Int = 1) -> [UInt8] {
    let names = ["Albers^Anna", "Brandt^Bernd", "Conrad^Clara", "Dietz^David"]
    var set = DataSet([
      .classUID: "1.2.840.10008.5.1.4.1.1.2", .modality: "CT", .bodyPart: "ABDOMEN",
      .patientID: patient, .patientName: names[person], .birthDate: "19\(50 + 7 * person)0714",
      .sex: person.isMultiple(of: 2) ? "F" : "M", .studyUID: uid, .studyDate: date,
      .seriesUID: "1.6.\(number)", .seriesDescription: "V\(version)",
      .instanceUID: "1.7.\(number).\(instance)",
    ])
    set.setPicture(side: 16, bytes: pixels)
    return set.file()
  }
}
