import Base
import Cases
import Messages
import Words

/// The tables that both engines have.
enum IndexSchema {
  /// The version of the tables and their contents. Raise it when they change, so that each version
  /// fills its own index.
  private static let format = 18

  /// Returns a name that differs for indexes that the same records would fill differently.
  static func name(_ coding: Coding, _ lists: WordLists) -> String {
    "\(format).\(Attribute.versionOfIndex) \(coding.model) \(coding.encoder) \(lists.digest.hex)"
  }

  /// Returns the SQL that creates the tables in one dialect.
  ///
  /// - Parameter words: what OBJECT_ROW and NO_ROW stand for, and types that differ from SQLite's.
  static func text(replacing words: KeyValuePairs<String, String>) -> String {
    words.reduce(template) { $0.replacing($1.key, with: $1.value) }
  }

  private static let template = """
    -- name and study are hashes. facets, words and reports are what filters find.
    -- counted has the values of FilterTally. names is what fragments are compared with.
    -- ordering is the SeriesOrder. central is the row of the object with the central file.
    -- If no record names that file, its place is in unnamed, and central is the nearest named one.
    -- position is the SeriesPosition, and list_key the ListKey.
    -- study_values has the StudyValues, and is empty if the files of the study agree.
    CREATE TABLE series (
      number INTEGER PRIMARY KEY, name INTEGER NOT NULL UNIQUE, study INTEGER NOT NULL,
      position INTEGER, central INTEGER, central_file INTEGER, entry BLOB, facets TEXT, words TEXT,
      reports TEXT, counted BLOB, names TEXT, ordering BLOB, unnamed INTEGER, unnamed_file INTEGER,
      list_key BLOB, study_values BLOB NOT NULL);
    CREATE INDEX series_in_lists ON series (list_key);
    CREATE INDEX series_by_study ON series (study);
    -- See CatalogueObject. Objects of a series with the same variant have the same facets and
    -- labels. slices is the number for each file. source_rank and source_values are a StudySource.
    -- They precede the long columns, because they are read for all objects of a study.
    CREATE TABLE objects (
      OBJECT_ROW, id BLOB NOT NULL UNIQUE, series INTEGER NOT NULL, instance INTEGER NOT NULL,
      slices INTEGER NOT NULL, bytes INTEGER NOT NULL, variant INTEGER NOT NULL,
      source_rank INTEGER NOT NULL, source_values BLOB NOT NULL,
      reports TEXT NOT NULL, own INTEGER NOT NULL, places BLOB NOT NULL, files BLOB NOT NULL,
      entry BLOB NOT NULL, labels BLOB NOT NULL, stored_at INTEGER NOT NULL);
    CREATE INDEX objects_by_series ON objects (series, instance);
    -- The ids of the files that records name. Another site can claim any id.
    CREATE TABLE named (id BLOB, object INTEGER, PRIMARY KEY (id, object)) NO_ROW;
    -- See StudyReports. stated is the date of a report.
    CREATE TABLE reports (
      hash INTEGER PRIMARY KEY, study INTEGER NOT NULL, files INTEGER NOT NULL,
      stated INTEGER NOT NULL, instance INTEGER NOT NULL, replaced TEXT NOT NULL, text TEXT,
      edition BLOB NOT NULL);
    CREATE INDEX reports_by_study ON reports (study);
    CREATE INDEX unused_reports ON reports (files) WHERE files = 0;
    -- See RecordEntry.
    CREATE TABLE records (
      id BLOB PRIMARY KEY, listing INTEGER NOT NULL, digest INTEGER NOT NULL,
      files INTEGER NOT NULL, flags INTEGER NOT NULL, failures INTEGER NOT NULL,
      withheld_study INTEGER NOT NULL, site TEXT NOT NULL, versions BLOB NOT NULL) NO_ROW;
    CREATE INDEX withheld_studies ON records (withheld_study) WHERE withheld_study <> 0;
    -- See LabelLedger.
    CREATE TABLE labels (id BLOB, key TEXT, classes BLOB NOT NULL, PRIMARY KEY (id, key)) NO_ROW;
    CREATE INDEX labels_by_key ON labels (key, id);

    """
}
