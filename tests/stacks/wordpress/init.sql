create database wordpress;
