"""The library on the oldest and on the newest versions that the project allows."""
