import Base
import Messages
import SiteMessages

/// The JSON forms of data sets, which the command line and the HTTP API share.
extension DatasetCase {
  package var fileIDs: [FileID] { DatasetRows.files(in: files) }

  /// The part of a case that the digest covers (docs/formats/rows.md#data-sets). It never changes.
  package var citedJSON: JSONObject {
    let placed = fileLabels.flatMap { file in
      file.labels.map { label -> JSONValue in
        var json: JSONObject = [
          "file": JSONValue(file.file), "key": .string(label.key), "value": .string(label.value),
        ]
        if label.frameNumber > 0 { json["frame"] = JSONValue(label.frameNumber) }
        json["box"] = label.json["box"]
        return .object(json)
      }
    }
    return [
      "id": .string(seriesID.hex), "split": .string(split.name), "person": JSONValue(person),
      "targets": JSONValue(targets), "files": JSONValue(fileIDs.map(\.description)),
      "labels": .object(labels.json), "file_labels": .array(placed),
      "painting": .string(painting.hex),
    ]
  }

  package var json: JSONObject {
    var json: JSONObject = ["type": "case", "number": JSONValue(number)]
    let rest: JSONObject = [
      "classes": .array(classes.map { JSONValue($0) }), "slices": JSONValue(slices),
      "format": .string(format), "compressed": .bool(isCompressed), "modality": .string(modality),
      "device": .string(device), "site": .string(site), "year": year == 0 ? .null : JSONValue(year),
    ]
    for member in citedJSON.members + rest.members { json.append(new: member.key, member.value) }
    if lacksTargets { json["lacks_targets"] = .bool(true) }
    return json
  }
}

extension DatasetOmission {
  package var text: String { DatasetGap(rawValue: reason)?.text ?? reason }
}

extension DatasetCount {
  package var total: UInt32 { cases.reduce(0, +) }
}

extension Dataset {
  package var json: JSONObject {
    [
      "type": "dataset", "id": .string(id.hex), "name": .string(name),
      "version": JSONValue(version), "digest": .string(digest.hex), "author": .string(author),
      "frozen_at": .string(timeText(milliseconds: frozenAtMilliseconds)),
      "frozen_cases": JSONValue(cases), "target": .string(target),
      "multilabel": .bool(hasSeveralClasses), "shares": Self.json(ofParts: shares),
      "seed": JSONValue(seed), "pseudonymised": .bool(pseudonymised), "filters": JSONValue(filters),
      "deleted": .bool(deletedAtMilliseconds > 0),
    ]
  }

  package func json(with card: DatasetCard) -> JSONObject {
    var json = json
    let counts = card.counts.map { count -> JSONValue in
      .object([
        "property": .string(count.property), "value": .string(count.value),
        "further_values": JSONValue(count.furtherValues), "cases": Self.json(ofParts: count.cases),
      ])
    }
    let shortcuts = card.shortcuts.map { one -> JSONValue in
      .object([
        "property": .string(one.property), "value": .string(one.value),
        "auroc": JSONValue(Double(one.auroc / 1000) / 1000), "predicts": .bool(one.predicts),
      ])
    }
    let omissions = leftOut.map { one -> JSONValue in
      .object([
        "reason": .string(one.reason), "cases": JSONValue(one.series), "text": .string(one.text),
      ])
    }
    let rest: JSONObject = [
      "cases": Self.json(ofParts: card.cases), "persons": Self.json(ofParts: card.persons),
      "files": JSONValue(card.files), "slices": JSONValue(card.slices),
      "classes": JSONValue(card.classes), "dropped": JSONValue(card.droppedCases),
      "present_digest": .string(card.presentDigest.hex), "counts": .array(counts),
      "left_out": .array(omissions), "shortcuts": .array(shortcuts),
      "joined_persons": JSONValue(joinedPersons), "moved_persons": JSONValue(movedPersons),
      "crossing_persons": JSONValue(card.crossingPersons),
      "unembedded_cases": JSONValue(unembeddedCases), "warnings": JSONValue(warnings(by: card)),
    ]
    for member in rest.members { json.append(new: member.key, member.value) }
    return json
  }

  /// Returns what a person must know before trusting a figure from this set.
  package func warnings(by card: DatasetCard) -> [String] {
    var all: [String] = []
    if card.droppedCases > 0 {
      all.append(
        "\(card.droppedCases) of \(cases) cases have dropped out since the set was frozen, because"
          + " they are erased, withheld or held back; the rest has the digest"
          + " \(card.presentDigest.shortID)")
    }
    for (part, count) in zip(DatasetSplit.all, card.cases)
    where count == 0 && shares.dropFirst(part.place).first ?? 0 > 0 {
      let cause = joinedPersons > 0 ? "; \(joinedPersons) people had to stay with others" : ""
      all.append("the part '\(part.name)' is empty\(cause)")
    }
    if card.crossingPersons > 0 {
      all.append(
        "patients were merged since, so \(card.crossingPersons) are now in several parts; freeze a"
          + " new version")
    }
    if movedPersons > 0 {
      all.append(
        "\(movedPersons) people have left their part of an earlier version, because of a merge or a"
          + " near copy; do not test this version's models on that one")
    }
    for property in ["device", "site"] {
      let values = card.shortcuts.filter { $0.property == property && $0.predicts }.map(\.value)
      guard !values.isEmpty else { continue }
      all.append("the \(property) alone predicts: \(values.joined(separator: ", "))")
    }
    return all
  }

  private static func json(ofParts counts: [UInt32]) -> JSONValue {
    var json = JSONObject()
    for (part, count) in zip(DatasetSplit.all, counts) {
      json.append(new: part.name, JSONValue(count))
    }
    return .object(json)
  }
}
