import Base
import Messages

/// Gives each person in a manifest one name, which nobody else has there.
///
/// A pseudonym and its date shift are inside the stored files, and follow from Patient ID and birth
/// date. So a merged person has several of each, and two strangers can share them.
struct ExportedPeople {
  private struct Person {
    let name: String
    /// The pseudonyms in the person's files, in the order in which the export has met them.
    var pseudonyms: [String] = []
  }

  /// The people with pseudonyms, by their site and id.
  private var people: [String: Person] = [:]
  /// The number of people with each pseudonym, by its site and text.
  private var bearers: [String: Int] = [:]

  /// Returns the name of a series' patient, and the number of its date shift among those of the
  /// patient. That number is empty if the dates are true.
  mutating func place(_ row: CaseSummary) -> (name: String, timeline: String) {
    let stated = row.patient
    guard row.metadata.pseudonymised, !stated.isEmpty else { return (stated, "") }
    let key = "\(row.site) \(row.file.patientID.hex)"
    let pseudonym = "\(row.site) \(stated)"
    let suffix = bearers[pseudonym] == nil ? "" : "-\(Array(row.file.patientID.prefix(4)).hex)"
    var person = people[key] ?? Person(name: stated + suffix)
    if let place = person.pseudonyms.firstIndex(of: stated) { return (person.name, "\(place + 1)") }
    person.pseudonyms.append(stated)
    people[key] = person
    bearers[pseudonym, default: 0] += 1
    return (person.name, "\(person.pseudonyms.count)")
  }

  var remarks: [String] {
    let merged = people.values.count { $0.pseudonyms.count > 1 }
    let shared = bearers.values.filter { $0 > 1 }.reduce(0, +)
    let all = [
      (merged, "several date shifts; intervals are true only within one 'timeline'"),
      (shared, "a stranger's pseudonym in their files; tell them apart by 'patient_id'"),
    ]
    return all.filter { $0.0 > 0 }.map { count, text in
      "\(SubjectLevel.patient.text(count: count)) \(count == 1 ? "has" : "have") \(text) of "
        + ExportManifest.fileName
    }
  }
}
